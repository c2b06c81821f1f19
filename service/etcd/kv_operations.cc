#include "service/etcd/kv_operations.h"

#include <algorithm>

#include "service/api/codec.h"
#include "service/etcd/convert.h"

namespace coord::service::etcd {

CallStatus check(const pb::RangeRequest& request) {
  if (request.key().empty()) return kEmptyKey;
  if (!pb::RangeRequest::Order_IsValid(request.sort_order()) ||
      !pb::RangeRequest::Attribute_IsValid(request.sort_target())) {
    return {Code::kInvalidArgument, "etcdserver: invalid sort option"};
  }
  return {};
}

CallStatus check(const pb::PutRequest& request) {
  if (request.key().empty()) return kEmptyKey;
  if (request.ignore_value() && !request.value().empty()) {
    return {Code::kInvalidArgument, "etcdserver: value is provided"};
  }
  if (request.ignore_lease() && request.lease() != 0) {
    return {Code::kInvalidArgument, "etcdserver: lease is provided"};
  }
  return {};
}

CallStatus check(const pb::DeleteRequest& request) {
  if (request.key().empty()) return kEmptyKey;
  return {};
}

std::size_t limit_of(const pb::RangeRequest& request) {
  return request.limit() > 0 ? static_cast<std::size_t>(request.limit()) : SIZE_MAX;
}

Weight weight_of(const pb::PutRequest& request) {
  return {.request_bytes = kOperationBytes + request.key().size() + request.value().size(),
          .values_returned = request.prev_kv() ? 1u : 0u};
}

Weight weight_of(const pb::DeleteRequest& request) {
  return {.request_bytes = kOperationBytes + request.key().size() + request.range_end().size(),
          .values_returned = request.prev_kv() ? 1u : 0u,
          .has_range = !Keys::of(request).is_single()};
}

void convert(const pb::PutRequest& request, schema::Put::Builder out) {
  out.setKey(to_data(request.key()));
  out.setValue(to_data(request.value()));
  out.setLease(static_cast<std::uint64_t>(request.lease()));
  out.setWantPrevious(request.prev_kv());
  out.setKeepValue(request.ignore_value());
  out.setKeepLease(request.ignore_lease());
}

void convert(const pb::DeleteRequest& request, schema::Delete::Builder out) {
  convert(Keys::of(request), out.initRange());
  out.setWantPrevious(request.prev_kv());
}

void convert(schema::PutResult::Reader result, pb::PutResponse& out) {
  if (result.hasPrevious()) convert(result.getPrevious(), *out.mutable_prev_kv());
}

void convert(schema::DeleteResult::Reader result, pb::DeleteResponse& out) {
  out.set_deleted(static_cast<std::int64_t>(result.getDeleted()));
  for (const auto previous : result.getPrevious()) convert(previous, *out.add_prev_kvs());
}

void set_revision(std::uint64_t revision, pb::Header& header) {
  header.set_revision(static_cast<std::int64_t>(std::max<std::uint64_t>(revision, 1)));
}

void convert(const Answer<schema::WriteResult>& answer, pb::Header& out) {
  convert(answer.header, out);
  out.set_member_id(answer.member_id);
  set_revision(answer.result.getRevision(), out);
}

}  // namespace coord::service::etcd

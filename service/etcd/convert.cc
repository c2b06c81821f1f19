#include "service/etcd/convert.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "schema/codec.h"
#include "schema/model.h"

namespace coord::service::etcd {

void convert(schema::Header::Reader header, pb::Header& out) {
  out.set_cluster_id(header.getClusterId());
  out.set_member_id(header.getMemberId());
  // A new cluster is at revision 0 for a moment. It is empty at both revisions.
  out.set_revision(std::max<std::int64_t>(static_cast<std::int64_t>(header.getRevision()), 1));
  out.set_raft_term(header.getTerm());
}

void convert(schema::KeyValue::Reader record, pb::KeyValue& out) {
  const std::string_view key = view(record.getKey());
  const std::string_view value = view(record.getValue());
  out.set_key(key.data(), key.size());
  if (!value.empty()) out.set_value(value.data(), value.size());
  out.set_create_revision(static_cast<std::int64_t>(record.getCreateRevision()));
  out.set_mod_revision(static_cast<std::int64_t>(record.getModRevision()));
  out.set_version(static_cast<std::int64_t>(record.getVersion()));
  out.set_lease(static_cast<std::int64_t>(record.getLease()));
}

void convert(KeyValue&& record, pb::KeyValue& out) {
  out.set_key(std::move(record.key));
  if (!record.value.empty()) out.set_value(std::move(record.value));
  out.set_create_revision(static_cast<std::int64_t>(record.create_revision.value()));
  out.set_mod_revision(static_cast<std::int64_t>(record.mod_revision.value()));
  out.set_version(static_cast<std::int64_t>(record.version));
  out.set_lease(static_cast<std::int64_t>(record.lease.value()));
}

bool Keys::skips_reserved() const {
  return !is_single() && !key.starts_with(kReservedPrefix);
}

void convert(const Keys& keys, schema::KeyRange::Builder out) {
  out.setBegin(to_data(keys.key));
  if (keys.is_single()) {
    out.setSingle();
  } else if (keys.is_open_ended()) {
    out.setToEnd();
  } else {
    out.setEnd(to_data(std::max(keys.key, keys.range_end)));
  }
}

}  // namespace coord::service::etcd

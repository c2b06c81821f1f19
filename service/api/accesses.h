// Translates the parameters of Cap'n Proto calls into what admission control decides on
// (service/replica/admission.h).
#pragma once

#include <kj/exception.h>

#include <vector>

#include "schema/coord.capnp.h"
#include "service/api/codec.h"
#include "service/replica/admission.h"

namespace coord::service {

class AccessList final {
 public:
  // `request`: the parameters of a call, or just the action of a call that names no object.
  template <class Request>
  static Result<std::vector<Access>> of(const Request& request) {
    try {
      AccessList list;
      list.add(request);
      return std::move(list.accesses_);
    } catch (const kj::Exception& exception) {
      return malformed(exception);
    }
  }

 private:
  using Action = Access::Action;

  void add(Action action) { accesses_.push_back({.action = action}); }
  void add(schema::Kv::WriteParams::Reader params);
  void add(schema::Kv::ReadParams::Reader params);
  void add(schema::Kv::HistoryParams::Reader params);
  void add(schema::WatchRequest::Reader request);
  void add(schema::Lease::RenewParams::Reader params);
  void add(schema::Lease::GetParams::Reader params);
  void add(schema::Lock::AwaitParams::Reader params);
  void add(schema::Lock::ShowParams::Reader params);
  void add(schema::Lock::ListParams::Reader params);

  void add(schema::Write::Reader write);
  void add(schema::Txn::Reader txn);
  void add(schema::Operation::Reader operation);
  void add(schema::Put::Reader put);
  void add(schema::Delete::Reader remove);
  void add_read(const KeyRange& range);
  void add_write(const KeyRange& range, std::uint64_t lease);
  void add_lock(Action action, schema::LockName::Reader lock, std::uint64_t lease = 0);
  void add_lease(std::uint64_t lease);

  std::vector<Access> accesses_;
};

}  // namespace coord::service

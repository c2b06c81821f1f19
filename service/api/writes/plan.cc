#include "service/api/writes/plan.h"

#include <algorithm>

#include "service/api/codec.h"
#include "service/state/command_reader.h"
#include "service/state/groups/groups.h"
#include "service/state/limits.h"

namespace coord::service {

// Walks one write after another. It must read every field that applying a write will read, so that
// no malformed pointer reaches the log. After an error it goes on, but checks and lists no more.
class CallPlan::Planner {
 public:
  // `validator` may be null.
  Planner(CallPlan& call, const RequestValidator* validator, std::size_t elements_max)
      : call_(call), validator_(validator), elements_left_(elements_max) {}

  // Returns false if the writes have more than `elements_max` elements in their lists.
  bool add(schema::Write::Reader write) {
    plan_ = &call_.writes_.emplace_back(WritePlan{.message = write});
    plan_->reads.begin = list_size(call_.reads_.size());
    plan_->additions.begin = list_size(call_.additions_.size());
    operations_ = 0;
    take(kWriteWordsMin);
    check(&Validator::check_envelope, write);
    visit(write);
    if (!plan_->form.ok()) {
      call_.reads_.resize(plan_->reads.begin);
      call_.additions_.resize(plan_->additions.begin);
    }
    plan_->reads.end = list_size(call_.reads_.size());
    plan_->additions.end = list_size(call_.additions_.size());
    return fits_;
  }

 private:
  using Validator = RequestValidator;
  using Release = WritePlan::Release;
  // No valid write is smaller, and each takes the memory of a plan.
  static constexpr std::size_t kWriteWordsMin = 4;

  void visit(schema::Write::Reader write) {
    using enum WritePlan::Space;
    using enum WritePlan::Reach;
    switch (write.which()) {
      case schema::Write::PUT:
        classify(Operation::kPut, kAdds, kFewKeys);
        return visit(write.getPut());
      case schema::Write::DELETE:
        classify(Operation::kDelete, kDeletes, kFewKeys);
        visit(write.getDelete());
        if (plan_->reach == kFewKeys) plan_->release = Release::kKey;
        return;
      case schema::Write::COMPARE_AND_SWAP: {
        classify(Operation::kCompareAndSwap, kAdds, kFewKeys);
        const auto swap = write.getCompareAndSwap();
        store_key(view(swap.getKey()), view(swap.getValue()));
        read_key(swap.getKey());
        return check(&Validator::check_expectation, swap);
      }
      case schema::Write::TXN:
        classify(Operation::kTxn, kNeutral, kFewKeys);
        return visit(write.getTxn(), {});
      case schema::Write::LEASE_GRANT: {
        const auto grant = write.getLeaseGrant();
        // A client needs a session even to delete, and it expires by itself.
        classify(Operation::kLeaseGrant, grant.getSession() ? kNeutral : kAdds, kFewKeys);
        plan_->needs_tree = grant.hasPasswordHash();
        store({.kind = Addition::kLease, .lease = LeaseId(grant.getId())});
        return check(&Validator::check_grant, grant);
      }
      case schema::Write::LEASE_REVOKE:
        return classify(Operation::kLeaseRevoke, kNeutral, kManyKeys, Release::kLease);
      case schema::Write::LOCK_ACQUIRE:
        classify(Operation::kLockAcquire, kAdds, kFewKeys);
        store({Addition::kLocks});
        return check(&Validator::check_acquire, write.getLockAcquire());
      case schema::Write::LOCK_ACQUIRE_WITH:
        classify(Operation::kLockAcquire, kAdds, kManyLocks);
        take(write.getLockAcquireWith().getOthers().size());
        store({Addition::kLocks});
        return check(&Validator::check_acquire_with, write);
      case schema::Write::LOCK_RELEASE:
        classify(Operation::kLockRelease, kNeutral, kManyLocks, Release::kLock);
        return check(&Validator::check_lock, write.getLockRelease().getLock());
      case schema::Write::LOCK_CANCEL:
        classify(Operation::kLockRelease, kNeutral, kManyLocks, Release::kWait);
        return check(&Validator::check_lock, write.getLockCancel().getLock());
      case schema::Write::LOCK_BREAK:
        classify(Operation::kLockRelease, kNeutral, kManyLocks);
        return check(&Validator::check_lock, write.getLockBreak().getLock());
      case schema::Write::PROCLAIM: {
        classify(Operation::kProclaim, kAdds, kFewKeys);
        const auto proclaim = write.getProclaim();
        store({Addition::kElection, list_size(proclaim.getValue().size()),
               view(proclaim.getElection()), LeaseId(proclaim.getLease())});
        return check(&Validator::check_proclaim, proclaim);
      }
      case schema::Write::JOB: {
        const auto job = write.getJob();
        classify(Operation::kLockAcquire, job.isCall() ? kAdds : kNeutral,
                 job.isForgetJob() ? kOwnEntry : kManyLocks,
                 job.isFinish() ? Release::kJob : Release::kNone);
        if (job.isCall()) store({Addition::kJob, 0, view(job.getName()), LeaseId(job.getLease())});
        return check(&Validator::check_job, job);
      }
      case schema::Write::GROUP: {
        const auto group = write.getGroup();
        const bool joins = join_of(group).has_value();
        const bool marks =
            group.isMark() && group.getMark().getTrouble() != schema::ShardTrouble::NONE;
        classify(Operation::kGroup, joins || marks ? kAdds : kNeutral, kManyLocks,
                 group.isRelease() || group.isLeave() ? Release::kShards : Release::kNone);
        if (joins) store({.kind = Addition::kWorker, .name = view(group.getName())});
        return check(&Validator::check_group, group);
      }
      case schema::Write::TREE:
        classify(Operation::kTxn, kDeletes, kManyKeys);
        visit(write.getTree());
        if (is_checking()) plan_->form = check_tree(write);
        return;
      case schema::Write::SESSION_ATTACH:
        classify(Operation::kLeaseRenew, kNeutral, kFewKeys);
        plan_->needs_tree = true;
        if (is_checking())
          plan_->form = check_password_hash(write.getSessionAttach().getPasswordHash());
        return;
    }
    refuse_unknown();
  }

  void visit(schema::Txn::Reader txn, Validator::Nesting nesting) {
    const auto compares = txn.getCompares();
    const auto then = txn.getThen();
    const auto otherwise = txn.getElse();
    const std::size_t elements = std::size_t{compares.size()} + then.size() + otherwise.size();
    if (!take(elements)) return;
    operations_ += elements;
    nesting.longest_lists += std::max({compares.size(), then.size(), otherwise.size()});
    ++nesting.depth;
    check(&Validator::check_txn_size, nesting, operations_);
    for (const auto compare : compares) visit(compare);
    auto& additions = call_.additions_;
    const auto then_at = std::ssize(additions);
    for (const auto operation : then) visit(operation, nesting);
    const auto else_at = std::ssize(additions);
    for (const auto operation : otherwise) visit(operation, nesting);
    if (std::ssize(additions) > else_at) {
      additions.push_back({Addition::kEndOfBranches});
      additions.insert(additions.begin() + else_at, {Addition::kElse});
      additions.insert(additions.begin() + then_at, {Addition::kThen});
    }
    // As etcd's clients release a lock or resign: one delete, or else at most one key to read.
    const auto gets_key = [](auto get) {
      return get.isGet() && get.getGet().getRange().isSingle();
    };
    if (nesting.depth == 1 && then.size() == 1 && then[0].isDelete() &&
        plan_->reach == WritePlan::kFewKeys &&
        (otherwise.size() == 0 || (otherwise.size() == 1 && gets_key(otherwise[0])))) {
      plan_->release = Release::kKey;
    }
  }

  void visit(schema::Operation::Reader operation, Validator::Nesting nesting) {
    if (!operation.isGet() && !operation.isDelete() && !operation.isTxn())
      plan_->space = WritePlan::kAdds;
    switch (operation.which()) {
      case schema::Operation::GET:
        return visit(operation.getGet());
      case schema::Operation::PUT:
        return visit(operation.getPut());
      case schema::Operation::DELETE:
        return visit(operation.getDelete());
      case schema::Operation::INCREMENT: {
        const auto key = operation.getIncrement().getKey();
        store({Addition::kKey, kNumberDigits, view(key)});
        read_key(key);
        return check(&Validator::check_written_key, view(key));
      }
      case schema::Operation::SEQUENTIAL_PUT: {
        const auto put = operation.getSequentialPut();
        store({Addition::kNumberedKey, list_size(put.getValue().size()), view(put.getPrefix())});
        return check(&Validator::check_sequential_put, put);
      }
      case schema::Operation::TXN:
        return visit(operation.getTxn(), nesting);
      case schema::Operation::EXPIRING:
        plan_->sets_ttl = true;
        check(&Validator::check_expiring, operation.getExpiring());
        return visit(without_expiry(operation), nesting);
    }
    refuse_unknown();
  }

  // A comparison that fails returns the key that it met.
  void visit(schema::Compare::Reader compare) {
    check(&Validator::check_compare, compare);
    if (compare.isCount()) {
      // Reading one key more than the operand decides the comparison.
      const auto count = compare.getCount();
      read({.range = decode(count.getRange()), .limit = count.getCount() + 1, .keys_only = true});
    } else if (compare.hasEach()) {
      read({.range = decode(compare.getEach()), .count_only = !compare.isValue()});
      read({.range = decode(compare.getEach()), .limit = 1});
    } else {
      read_key(compare.getKey());
    }
  }

  void visit(schema::Get::Reader get) {
    check(&Validator::check_get, get);
    PlannedRead query{.range = decode(get.getRange()),
                      .revision = Revision(get.getRevision()),
                      .limit = get.getLimit(),
                      .keys_only = get.getKeysOnly(),
                      .count_only = get.getCountOnly(),
                      .skip_reserved = get.getSkipReserved()};
    read(query);
    if (!get.hasSelection() || query.count_only || query.limit == 0) return;
    // It scans the whole range. Above, the first keys stand for those that it selects.
    query.limit = 0;
    query.keys_only = false;
    query.count_only = get.getSelection().getSortBy() != schema::Selection::Attribute::VALUE;
    read(query);
  }

  void visit(schema::Put::Reader put) {
    if (put.getKeepValue() || put.getWantPrevious()) read_key(put.getKey());
    if (put.getKeepValue()) plan_->is_open_ended = true;
    if (!is_checking()) return;
    const std::string_view key = view(put.getKey());
    const std::string_view value = view(put.getValue());
    if (plan_->operation == Operation::kPut) plan_->bytes = list_size(key.size() + value.size());
    put.getKeepValue() ? check(&Validator::check_put, key, value) : store_key(key, value);
  }

  void visit(schema::Delete::Reader erase) {
    const auto range = erase.getRange();
    check(&Validator::check_deleted, range);
    if (!range.isSingle()) plan_->reach = WritePlan::kManyKeys;
    if (range.isSingle() && !erase.getWantPrevious()) return;
    read({.range = decode(range),
          .limit = limits::kWriteKeysMax,
          .keys_only = !erase.getWantPrevious()});
  }

  void visit(capnp::List<schema::TreeOperation>::Reader operations) {
    using Kind = schema::TreeOperation::Kind;
    plan_->needs_tree = true;
    plan_->nodes = operations.size();
    plan_->is_open_ended = operations.size() >= kBulkRecords;
    if (!take(operations.size())) return;
    for (const auto operation : operations) {
      const Kind kind = operation.getKind();
      if (!take(operation.getAcl().size())) return;
      if (kind != Kind::CREATE) plan_->may_free_nodes = true;
      if (kind == Kind::DELETE && operations.size() == 1) plan_->release = Release::kNode;
      if (kind != Kind::DELETE && kind != Kind::CHECK)
        classify(Operation::kTxn, WritePlan::kAdds, WritePlan::kFewKeys);
    }
    store({Addition::kNodes});
  }

  void classify(Operation operation, WritePlan::Space space, WritePlan::Reach reach,
                Release release = Release::kNone) {
    plan_->operation = operation;
    plan_->space = space;
    plan_->reach = reach;
    plan_->release = release;
  }

  bool is_checking() const { return validator_ != nullptr && fits_ && plan_->form.ok(); }

  template <class Method, class... Arguments>
  void check(Method method, const Arguments&... arguments) {
    if (is_checking()) plan_->form = (validator_->*method)(arguments...);
  }

  void refuse_unknown() {
    if (is_checking()) plan_->form = unknown_operation();
  }

  void store(const Addition& addition) {
    if (is_checking()) call_.additions_.push_back(addition);
  }

  void store_key(std::string_view key, std::string_view value) {
    check(&Validator::check_put, key, value);
    store({Addition::kKey, list_size(value.size()), key});
  }

  void read(const PlannedRead& query) {
    ++plan_->read_count;
    if (!query.keys_only && !query.count_only) plan_->reads_values = true;
    if (query.range.kind != KeyRange::Kind::kSingle || !query.revision.is_zero())
      plan_->is_open_ended = true;
    if (plan_->form.ok()) call_.reads_.push_back(query);
  }

  void read_key(capnp::Data::Reader key) { read({.range = {.begin = view(key)}}); }

  // Must precede the walk of a list. Structs without fields take no bytes, so a tiny message can
  // announce millions.
  bool take(std::size_t elements) {
    fits_ = fits_ && elements <= elements_left_;
    if (fits_) elements_left_ -= elements;
    return fits_;
  }

  CallPlan& call_;
  const RequestValidator* const validator_;
  std::size_t elements_left_;
  bool fits_ = true;
  WritePlan* plan_ = nullptr;
  std::size_t operations_ = 0;  // in the transactions of that write, so far
};

CallPlan::CallPlan(std::size_t count)
    : memory_(count <= 1 ? std::pmr::monotonic_buffer_resource(inline_.data(), inline_.size())
                         : std::pmr::monotonic_buffer_resource(count * kBytesPerWrite)) {
  writes_.reserve(count);
  additions_.reserve(count);
}

Status CallPlan::add_call(capnp::List<schema::Write>::Reader list, std::size_t words,
                          const RequestValidator& validator) {
  Planner planner(*this, &validator, words);
  for (const auto write : list) {
    if (!planner.add(write)) {
      return make_error(ErrorCode::kTooManyOperations,
                        "the request announces more operations than its {} bytes can hold",
                        words * sizeof(capnp::word));
    }
    if (!write.isPut())
      writes_.back().bytes = list_size(write.totalSize().wordCount * sizeof(capnp::word));
  }
  accesses_.reserve(2 * writes_.size() + reads_.size());
  list_accesses();
  return Status::success();
}

void CallPlan::add_unchecked(schema::Write::Reader write) {
  Planner(*this, nullptr, SIZE_MAX).add(write);
}

// State::apply decides by the same list.
void CallPlan::list_accesses() {
  for (WritePlan& write : writes_) {
    write.accesses.begin = list_size(accesses_.size());
    if (write.form.ok()) service::list_accesses(write.message, accesses_);
    write.accesses.end = list_size(accesses_.size());
  }
}

void CallPlan::clear() {
  writes_.clear();
  accesses_.clear();
  reads_.clear();
  additions_.clear();
}

}  // namespace coord::service

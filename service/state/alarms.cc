#include "service/state/alarms.h"

#include <set>
#include <string>

#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

Result<Alarm> to_alarm(schema::Alarm::Reader alarm) {
  const MemberId member(alarm.getMember());
  switch (alarm.getKind()) {
    case schema::Alarm::Kind::NO_SPACE:
      return Alarm{member, Alarm::Kind::kNoSpace};
    case schema::Alarm::Kind::CORRUPT:
      return Alarm{member, Alarm::Kind::kCorrupt};
  }
  return unsupported("kind of alarm");
}

}  // namespace

Alarms::Alarms(TableWriter& writer) : writer_(writer) {
  const auto bytes = writer_.tables().get(Table::kMeta, kAlarmsKey);
  if (bytes) raised_ = read_record<AlarmsRecord>(Table::kMeta, kAlarmsKey, *bytes).raised;
}

Status Alarms::change(schema::AlarmChange::Reader change) {
  std::set<Alarm> next(raised_.begin(), raised_.end());
  for (const auto given : change.getClear()) {
    const auto alarm = to_alarm(given);
    if (!alarm.ok()) return alarm.error();
    next.erase(*alarm);
  }
  for (const auto given : change.getRaise()) {
    const auto alarm = to_alarm(given);
    if (!alarm.ok()) return alarm.error();
    next.insert(*alarm);
    if (next.size() > limits::kAlarmsMax) {
      return make_error(ErrorCode::kTooManyOperations, "at most {} alarms can be raised",
                        limits::kAlarmsMax);
    }
  }
  raised_.assign(next.begin(), next.end());
  if (raised_.empty()) {
    writer_.erase(Table::kMeta, kAlarmsKey);
  } else {
    std::string record;
    encode(AlarmsRecord{raised_}, record);
    writer_.put(Table::kMeta, kAlarmsKey, record);
  }
  return Status::success();
}

}  // namespace coord::service

// Jobs. A call waits as an acquire does, so its route is in locks.cc.
#include "schema/limits.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

rpc::Task<Response> list_jobs(Exchange& exchange) {
  auto call = exchange.services().getLock().listJobsRequest();
  call.setPrefix(to_data(exchange.arguments->bytes("prefix").value_or("")));
  call.setCursor(to_data(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("jobs", decode_all(reply.getJobs(), to_job_info), write_job);
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

rpc::Task<Response> get_job(Exchange& exchange) {
  auto call = exchange.services().getLock().showJobRequest();
  call.setName(to_data(read_subject(exchange, "name")));
  call.setLimit(read_limit(*exchange.arguments));
  call.setCursor(to_data(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    write_job(json, to_job_info(reply.getJob()));
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

rpc::Task<Response> finish_attempt(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  arguments.require("session");
  arguments.require("id");
  arguments.require("token");
  arguments.require("outcome");
  SingleWrite call(exchange, exchange.body.size());
  call.read_options();
  auto job = call.write().initJob();
  job.setName(to_data(read_subject(exchange, "name")));
  job.setLease(arguments.positive("session").value_or(0));
  auto finish = job.initFinish();
  finish.setId(to_data(arguments.bytes("id").value_or("")));
  finish.setToken(arguments.positive("token").value_or(0));
  finish.setDone(arguments.choice("outcome", {"failed", "done"}) == 1u);
  finish.setReason(to_data(arguments.bytes("reason").value_or("")));
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::LOCK_RELEASE);
  co_return response;
}

rpc::Task<Response> forget_runs(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  SingleWrite call(exchange);
  call.read_options();
  auto job = call.write().initJob();
  job.setName(to_data(read_subject(exchange, "name")));
  const auto id = arguments.bytes("id");
  const bool all = arguments.flag("all");
  if (!all) arguments.require("id");
  if (all && id) arguments.reject("id", "or \"all\" must be given, but not both");
  id ? job.setForgetRun(to_data(*id)) : job.setForgetJob();
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::LOCK_RELEASE);
  co_return response;
}

}  // namespace

void read_job_call(Arguments& arguments, schema::JobWrite::Call::Builder call) {
  const auto ms = [&](std::string_view name, std::uint64_t max = limits::kJobPeriodMsMax) {
    const auto duration = arguments.duration(name, milliseconds(max));
    return duration ? std::optional(static_cast<std::uint64_t>(duration->count())) : std::nullopt;
  };
  call.setId(to_data(arguments.bytes("id").value_or("")));
  call.setWindowMs(ms("window").value_or(0));
  call.setResume(to_data(arguments.bytes("resume").value_or("")));
  call.setElapsedMs(ms("elapsed").value_or(0));
  if (const auto every = ms("expect_every")) call.setExpectEveryMs(*every);
  call.setNoRetry(arguments.flag("no_retry"));
  call.setDelayMs(static_cast<std::uint32_t>(ms("delay", limits::kLockDelayMsMax).value_or(0)));
}

const RouteTable kJobRoutes = {
    {Method::GET, "/v1/jobs", with_timeout<list_jobs>},
    {Method::GET, "/v1/jobs/{name}", with_timeout<get_job>},
    {Method::PUT, "/v1/jobs/{name}", finish_attempt, Route::Kind::kRescue},
    {Method::DELETE, "/v1/jobs/{name}", forget_runs},
};

}  // namespace coord::service::http

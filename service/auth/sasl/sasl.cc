#include "service/auth/sasl/sasl.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <kj/io.h>

#include <utility>

#include "raft/base/encoding.h"
#include "schema/identity.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/auth_to_local.h"
#include "service/auth/sasl/digest_md5.h"
#include "service/auth/sasl/kerberos.h"

namespace coord::service {

class Sasl::Files final {
 public:
  explicit Files(SaslOptions options) : options_(std::move(options)) {
    if (options_.keytab.empty() || options_.replay_cache.empty()) return;
    // Clients must still log in when the disk is full. Not every file system can reserve blocks.
    constexpr off_t kReservedBytes = 4 << 20;
    const kj::AutoCloseFd file(
        ::open(options_.replay_cache.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    if (file.get() >= 0) (void)::fallocate(file.get(), FALLOC_FL_KEEP_SIZE, 0, kReservedBytes);
  }

  // Returns why a file cannot be used, or an empty string.
  std::string read() {
    const Status users = read_users();
    const Status keys = read_keys();
    if (users.ok() && keys.ok()) return {};
    return fmt::format("cannot use {} as {}: {}", keys.ok() ? options_.jaas_file : options_.keytab,
                       keys.ok() ? "zookeeper-jaas-file" : "zookeeper-keytab",
                       (keys.ok() ? users : keys).error().message);
  }

  SaslStep step(SaslExchange& exchange, std::string_view token, const std::string& nonce) {
    SaslStep next = step_mechanism(exchange, token, nonce);
    if (next.status.ok() && !next.realm.empty()) next.short_name = auth_to_local_(next);
    return next;
  }

  // Debian's krb5.conf comes with a default realm, which silently turns both settings off.
  std::string warning() const {
    const std::string realm = keytab_ == nullptr ? "" : keytab_->foreign_default_realm();
    if (realm.empty() || !(options_.remove_host || options_.remove_realm)) return {};
    return fmt::format(
        "the default_realm of krb5.conf is {}, but zookeeper-keytab has no key of it. The rule "
        "DEFAULT shortens only that realm's principals",
        printable(realm));
  }

 private:
  SaslStep step_mechanism(SaslExchange& exchange, std::string_view token,
                          const std::string& nonce) {
    if (exchange.mechanism != nullptr) return exchange.mechanism->step(token);
    if (exchange.is_kerberos) {
      // The ticket may have a key that was added a moment ago. read() reports failures.
      (void)read_keys();
      if (keytab_ == nullptr) return refuse_sasl("Kerberos needs the setting zookeeper-keytab");
      exchange.mechanism = keytab_->start(options_.replay_cache);
    } else {
      if (users_.empty()) return refuse_sasl("DIGEST-MD5 needs the setting zookeeper-jaas-file");
      exchange.mechanism = start_digest_md5(users_, nonce);
    }
    return exchange.mechanism->step(token);
  }

  Status read_users() {
    if (options_.jaas_file.empty()) return {};
    Result<std::string> text = read_key_file(options_.jaas_file);
    if (!text) return text.error();
    Result<JaasUsers> users = parse_jaas(*text);
    wipe(text->data(), text->size());
    if (!users) return users.error();
    users_ = std::move(*users);
    return {};
  }

  Status read_keys() {
    if (options_.keytab.empty()) return {};
    auto keytab = read_keytab(options_.keytab);
    if (!keytab) return keytab.error();
    if (!auth_to_local_) {
      auto rules = parse_auth_to_local(options_.auth_to_local);
      if (!rules) return rules.error();
      auth_to_local_ = std::move(*rules);
    }
    keytab_ = std::move(*keytab);
    return {};
  }

  const SaslOptions options_;
  JaasUsers users_;
  std::unique_ptr<Keytab> keytab_;
  AuthToLocal auth_to_local_;  // set with keytab_
};

Sasl::Sasl(const SaslOptions& options, Dependencies dependencies)
    : deps_(std::move(dependencies)),
      files_(std::make_shared<Files>(options)),
      failure_(files_->read()) {
  if (const std::string warning = files_->warning(); !warning.empty()) deps_.warn(warning);
  if (!options.jaas_file.empty() || !options.keytab.empty()) following_.emplace(follow_files());
}

Status Sasl::check_files(const SaslOptions& options) {
  const std::string failure = Files(options).read();
  if (failure.empty()) return {};
  return make_error(ErrorCode::kInvalidArgument, "{}", failure);
}

rpc::Task<SaslStep> Sasl::step(std::shared_ptr<SaslExchange> exchange,
                               std::optional<std::string> token) {
  constexpr std::size_t kNonceBytes = 24;
  if (exchange->has_ended) co_return refuse_sasl("the connection has logged in already");
  // The protocol names no mechanism. In DIGEST-MD5 the server begins.
  if (exchange->mechanism == nullptr) exchange->is_kerberos = !token || !token->empty();
  if (!token) co_return refuse_sasl("the token is truncated");
  const std::size_t bytes = token->size();
  if (bytes > kTokenBytesMax) co_return refuse_sasl("the token is larger than 64 KiB");
  const auto next = std::make_shared<SaslStep>();
  if (jobs_.is_full()) {
    next->status = make_overload(ErrorCause::kLogins, {}, "too many logins are waiting");
    co_return std::move(*next);
  }
  auto job = [files = files_, exchange, next, given = std::move(*token),
              nonce = to_base64(random_secret(deps_.random, kNonceBytes).view())] {
    *next = files->step(*exchange, given, nonce);
    exchange->has_ended = next->is_last || !next->status.ok();
    if (exchange->has_ended) exchange->mechanism.reset();
  };
  co_await jobs_.run(std::move(job), bytes);
  co_return std::move(*next);
}

rpc::Task<void> Sasl::follow_files() {
  const auto found = std::make_shared<std::string>();
  while (true) {
    co_await deps_.clock.timer.afterDelay(1 * kj::SECONDS);
    co_await jobs_.run([files = files_, found] { *found = files->read(); }, 0);
    if (std::exchange(failure_, *found) != *found && !failure_.empty()) {
      deps_.warn(failure_ + "; its previous contents stay in use");
    }
  }
}

// As in ZooKeeper, a principal without a short name keeps all its parts.
std::string sasl_id(const SaslStep& step, const SaslOptions& options) {
  if (!step.short_name) return step.name;
  const PrincipalParts parts = split_principal(step.name);
  return fmt::format("{}{}{}", *step.short_name, options.remove_host ? "" : parts.host,
                     options.remove_realm ? "" : parts.realm);
}

std::vector<std::string> sasl_identities(const SaslStep& step, const SaslOptions& options) {
  const std::string id = sasl_id(step, options);
  const std::string prefix(kSaslIdentityPrefix);
  std::vector<std::string> all = {prefix + step.name, prefix + id, prefix + on_any_host(step.name),
                                  prefix + on_any_host(id)};
  if (options.remove_host) std::swap(all[1], all[2]);
  if (!step.realm.empty()) all.push_back(fmt::format("{}*@{}", prefix, step.realm));
  return all;
}

}  // namespace coord::service

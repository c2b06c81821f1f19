#include "service/auth/passwords.h"

#include <argon2.h>
#include <crypt.h>
#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <cstring>
#include <utility>

namespace coord::service {

namespace {

constexpr std::uint32_t kSaltBytes = 16;
constexpr std::uint32_t kTagBytes = 32;
constexpr std::uint32_t kArgonLanes = 1;
constexpr std::size_t kDigestKeyBytes = 32;
constexpr std::size_t kRememberedMax = 16 * 1024;

Error argon_failure(int code) {
  return make_error(ErrorCode::kInternal, "cannot hash the password: {}",
                    argon2_error_message(code));
}

Error too_many_hashes() {
  return make_overload(ErrorCause::kLogins, milliseconds(500),
                       "too many passwords are waiting to be checked");
}

// libargon2 wipes its own working memory.
Result<std::string> argon_hash(PasswordCost cost, std::string_view password,
                               std::string_view salt) {
  std::string encoded(argon2_encodedlen(cost.passes, cost.memory_kib, kArgonLanes, kSaltBytes,
                                        kTagBytes, Argon2_id),
                      '\0');
  const int code = argon2id_hash_encoded(cost.passes, cost.memory_kib, kArgonLanes, password.data(),
                                         password.size(), salt.data(), salt.size(), kTagBytes,
                                         encoded.data(), encoded.size());
  if (code != ARGON2_OK) return argon_failure(code);
  encoded.resize(std::strlen(encoded.c_str()));
  return encoded;
}

Result<bool> argon_verify(PasswordCost cost, const std::string& hash, std::string_view password) {
  if (hash.empty()) {
    const auto discarded = argon_hash(cost, password, std::string(kSaltBytes, '\0'));
    if (!discarded) return discarded.error();
    return false;
  }
  const int code = argon2id_verify(hash.c_str(), password.data(), password.size());
  if (code != ARGON2_OK && code != ARGON2_VERIFY_MISMATCH) return argon_failure(code);
  return code == ARGON2_OK;
}

// The import has checked the hash's form and cost.
Result<bool> bcrypt_verify(std::string hash, std::string_view password) {
  constexpr std::size_t kBytesHashed = 72;
  password = password.substr(0, kBytesHashed);
  // crypt_rn() would take it for the password's end.
  if (password.contains('\0')) return false;
  // Other libraries' "2a" is this one's "2b": its own "2a" treats some non-ASCII bytes specially.
  hash[2] = 'b';
  const auto work = std::make_unique<crypt_data>();
  password.copy(work->input, password.size());
  const char* const made = crypt_rn(work->input, hash.c_str(), work.get(), sizeof(crypt_data));
  const bool failed = made == nullptr || std::strlen(made) != hash.size();
  const bool matches = !failed && CRYPTO_memcmp(made, hash.data(), hash.size()) == 0;
  wipe(work->input, sizeof(work->input));
  if (failed) return make_error(ErrorCode::kInternal, "libcrypt cannot check a bcrypt hash");
  return matches;
}

struct Verified {
  Result<bool> matches;
  std::string replacement = {};
};

// `new_salt` is given for a bcrypt hash only.
Verified verify_any(PasswordCost cost, const std::string& hash, std::string_view password,
                    std::string_view new_salt) {
  if (new_salt.empty()) return {argon_verify(cost, hash, password)};
  Verified verified{bcrypt_verify(hash, password)};
  if (!verified.matches || !*verified.matches) return verified;
  if (auto hashed = argon_hash(cost, password, new_salt)) verified.replacement = *std::move(hashed);
  return verified;
}

}  // namespace

Passwords::Passwords(PasswordCost cost, Dependencies dependencies)
    : cost_(cost), deps_(std::move(dependencies)) {}

template <class Job, class Done>
void Passwords::submit(Job job, Done done) {
  if (!deps_.post) return done(job());
  if (!worker_) worker_.emplace(deps_.post, deps_.run);
  worker_->run(std::move(job), std::move(done));
}

kj::Promise<Result<std::string>> Passwords::hash(Secret password) {
  // Counted apart from logins, so that a flood of those does not block a change of password.
  if (hashing_.size() >= kQueueMax) return Result<std::string>(too_many_hashes());
  auto waiter = kj::newPromiseAndFulfiller<Result<std::string>>();
  const std::uint64_t id = ++last_hashing_;
  hashing_.emplace(id, kj::mv(waiter.fulfiller));
  submit(
      [cost = cost_, secret = std::make_shared<Secret>(std::move(password)),
       salt = std::string(random_secret(deps_.random, kSaltBytes).view())] {
        return argon_hash(cost, secret->view(), salt);
      },
      [this, id](Result<std::string> hashed) {
        hashing_.extract(id).mapped()->fulfill(std::move(hashed));
      });
  return kj::mv(waiter.promise);
}

Passwords::Verification Passwords::verify(std::string_view user, const std::string& hash,
                                          Secret password) {
  const std::string digest = digest_of(user, hash, password);
  if (verified_.contains(digest)) return {false, Result<bool>(true)};
  if (refused_.contains(digest)) return {false, Result<bool>(false)};
  const bool is_new = !verifying_.contains(digest);
  // This refusal also reveals that the password is not a remembered one, so it counts as a guess.
  if (is_new && verifying_.size() >= kQueueMax) return {true, Result<bool>(too_many_hashes())};
  auto waiter = kj::newPromiseAndFulfiller<Result<bool>>();
  verifying_[digest].push_back(kj::mv(waiter.fulfiller));
  if (is_new) {
    const std::string salt(hash.starts_with("$2") ? random_secret(deps_.random, kSaltBytes).view()
                                                  : "");
    submit(
        [cost = cost_, hash, salt, secret = std::make_shared<Secret>(std::move(password))] {
          return verify_any(cost, hash, secret->view(), salt);
        },
        [this, digest, hash](const Verified& verified) {
          if (!verified.replacement.empty()) replacements_[hash] = verified.replacement;
          on_verified(digest, verified.matches);
        });
  }
  return {is_new, kj::mv(waiter.promise)};
}

std::string Passwords::replacement_of(const std::string& hash) const {
  const auto found = replacements_.find(hash);
  return found == replacements_.end() ? "" : found->second;
}

std::string Passwords::digest_of(std::string_view user, std::string_view hash,
                                 const Secret& password) {
  if (!digest_key_) digest_key_ = random_secret(deps_.random, kDigestKeyBytes);
  const std::string account = fmt::format("{}:{}{}:{}", user.size(), user, hash.size(), hash);
  Secret input(account.size() + password.view().size());
  std::ranges::copy(password.view(), std::ranges::copy(account, input.data()).out);
  return keyed_digest(*digest_key_, input.view());
}

void Passwords::on_verified(const std::string& digest, const Result<bool>& matches) {
  if (matches) {
    std::set<std::string>& known = *matches ? verified_ : refused_;
    if (known.size() >= kRememberedMax) known.erase(known.begin());
    known.insert(digest);
  }
  auto verifying = verifying_.extract(digest);
  for (auto& waiter : verifying.mapped()) waiter->fulfill(Result<bool>(matches));
}

}  // namespace coord::service

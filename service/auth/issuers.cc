#include "service/auth/issuers.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <kj/io.h>

#include <algorithm>
#include <cerrno>
#include <set>
#include <system_error>
#include <utility>

#include "schema/limits.h"
#include "schema/rpc/line_reader.h"
#include "service/auth/stored_issuer.h"

namespace coord::service {

Result<std::string> read_key_file(const std::string& path) {
  constexpr std::size_t kKeyFileBytesMax = limits::kMiB;
  const kj::AutoCloseFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (file.get() < 0)
    return make_error(ErrorCode::kIo, "{}", std::generic_category().message(errno));
  rpc::LineReader reader(file.get(), kKeyFileBytesMax);
  for (std::string text; text.size() <= kKeyFileBytesMax;) {
    const auto line = reader.next();
    if (!line) return line.error();
    if (!*line) return text;
    text.append(reader.line_number() > 1 ? "\n" : "").append(**line);
  }
  return make_error(ErrorCode::kInvalidArgument, "it is larger than 1 MiB");
}

struct Issuers::Files {
  Files(const std::vector<std::string>& sources, const std::string& audience) {
    for (const std::string& source : sources) {
      const std::size_t equals = source.find('=');
      issuers.push_back({source.substr(0, equals), audience});
      paths.push_back(source.substr(equals + 1));
    }
    texts.resize(paths.size());
    read();
  }

  void read() {
    signers.clear();
    names.clear();
    warnings.clear();
    failure.clear();
    for (std::size_t i = 0; i < paths.size(); ++i) {
      Result<std::string> text = read_key_file(paths[i]);
      Status status = text ? Status::success() : Status(text.error());
      if (text && texts[i] != *text) status = read_key_set(*text, issuers[i]);
      if (status.ok()) {
        texts[i] = *std::move(text);
        if (issuers[i].keys.empty()) {
          warnings.push_back(
              fmt::format("{} of jwt-issuers has no key for RS256 or ES256", paths[i]));
        }
      } else {
        failure = fmt::format("cannot use {} of jwt-issuers: {}", paths[i], status.error().message);
        warnings.push_back(failure + "; its previous keys stay in use");
      }
      for (const SigningKey& key : issuers[i].keys) {
        signers.insert(key.signer);
        names.insert(names.end(), {key_name(issuers[i].name, key.id), key.signer});
      }
    }
    std::ranges::sort(names);
  }

  // These three have one item for each file.
  std::vector<Issuer> issuers;
  std::vector<std::string> paths;
  std::vector<std::optional<std::string>> texts;  // in use
  std::set<std::uint64_t> signers;
  std::vector<std::uint64_t> names;
  std::vector<std::string> warnings;
  std::string failure;  // the latest
};

Issuers::Issuers(const std::vector<std::string>& sources, const std::string& audience,
                 Dependencies dependencies)
    : deps_(std::move(dependencies)), files_(std::make_shared<Files>(sources, audience)) {
  combine();
  if (!sources.empty()) following_.emplace(follow_files());
}

Status Issuers::check_files(const std::vector<std::string>& sources) {
  const Files files(sources, "");
  if (files.failure.empty()) return {};
  return make_error(ErrorCode::kInvalidArgument, "{}", files.failure);
}

void Issuers::follow(const std::map<std::string, std::string>& settings) {
  std::erase_if(stored_, [&settings](const auto& entry) {
    const auto found = settings.find(entry.first);
    return found == settings.end() || found->second != entry.second.value;
  });
  for (const auto& [name, value] : settings) {
    if (!names_issuer(name) || stored_.contains(name)) continue;
    if (auto issuer = read_stored_issuer(name, value)) stored_[name] = {value, *std::move(issuer)};
  }
  combine();
}

void Issuers::combine() {
  std::vector<Issuer> all = files_->issuers;
  signers_ = files_->signers;
  for (const auto& [name, stored] : stored_) {
    all.push_back(stored.issuer);
    for (const SigningKey& key : stored.issuer.keys) signers_.insert(key.signer);
  }
  ever_trusted_.insert(signers_.begin(), signers_.end());
  all_ = std::make_shared<std::vector<Issuer>>(std::move(all));
}

rpc::Task<Result<JwtVerdict>> Issuers::verify(Secret token) {
  if (jobs_.is_full()) {
    co_return make_overload(ErrorCause::kLogins, milliseconds(200),
                            "too many tokens are waiting to be verified");
  }
  const auto secret = std::make_shared<Secret>(std::move(token));
  const auto verdict = std::make_shared<JwtVerdict>();
  auto job = [secret, verdict, issuers = all_, now_ms = deps_.clock.wall_ms()] {
    *verdict = verify_jwt(secret->view(), *issuers, now_ms);
  };
  co_await jobs_.run(std::move(job), secret->view().size());
  co_return std::move(*verdict);
}

bool Issuers::trusts(std::uint64_t signer) const {
  return signers_.contains(signer);
}

const std::vector<std::uint64_t>& Issuers::names_of_file_keys() const {
  return files_->names;
}

std::vector<std::string> Issuers::warnings() const {
  std::vector<std::string> warnings = files_->warnings;
  std::map<std::string_view, int> listed;
  for (const Issuer& issuer : *all_) {
    if (++listed[issuer.name] != 2) continue;
    warnings.push_back(
        fmt::format("the issuer {:?} is listed twice, in jwt-issuers or also by `auth trust`, so "
                    "the keys of each can sign for all its identities",
                    issuer.name));
  }
  return warnings;
}

const std::string& Issuers::failure() const {
  return files_->failure;
}

rpc::Task<void> Issuers::follow_files() {
  for (std::vector<std::string> logged;; logged = files_->warnings) {
    co_await deps_.clock.timer.afterDelay(1 * kj::SECONDS);
    const auto next = std::make_shared<Files>(*files_);
    co_await jobs_.run([next] { next->read(); }, 0);
    if (next->signers != files_->signers) {
      deps_.inform(fmt::format("read jwt-issuers again; signing keys: {}", next->signers.size()));
    }
    for (const std::string& warning : next->warnings) {
      if (!std::ranges::contains(logged, warning)) deps_.warn(warning);
    }
    if (std::exchange(files_, next)->texts != next->texts) combine();
  }
}

}  // namespace coord::service

#include "service/auth/sasl/kerberos.h"

#include <fmt/format.h>
#include <gssapi/gssapi_ext.h>
#include <gssapi/gssapi_krb5.h>
#include <krb5/krb5.h>
#include <profile.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <string_view>
#include <utility>
#include <vector>

namespace coord::service {

namespace {

// The bit for "no security layer", and a buffer size of zero. RFC 4752 §3.3.
constexpr std::string_view kNoLayer("\1\0\0\0", 4);
constexpr std::array<OM_uint32, 11> kFileErrors = {ENFILE, ENOENT, ENOMEM, EPERM,  EACCES, EDQUOT,
                                                   EIO,    EISDIR, EMFILE, ENOSPC, EROFS};

gss_buffer_desc borrow(std::string_view bytes) {
  return {bytes.size(), const_cast<char*>(bytes.data())};
}

// These two release their argument.
std::string take(gss_buffer_desc& buffer) {
  std::string bytes(std::string_view(static_cast<const char*>(buffer.value), buffer.length));
  OM_uint32 ignored = 0;
  gss_release_buffer(&ignored, &buffer);
  return bytes;
}

std::string take(gss_name_t& name) {
  OM_uint32 ignored = 0;
  gss_buffer_desc text{};
  gss_display_name(&ignored, name, &text, nullptr);
  gss_release_name(&ignored, &name);
  return take(text);
}

// The library escapes an @ within a component, such as that of an enterprise name.
std::string_view realm_of(std::string_view principal) {
  for (std::size_t at = 0; at < principal.size(); at += principal[at] == '\\' ? 2U : 1U) {
    if (principal[at] == '@') return principal.substr(at + 1);
  }
  return {};
}

class Gssapi final : public SaslMechanism {
 public:
  Gssapi(std::string keytab, const std::string& replay_cache, std::string local_realm)
      : keytab_(std::move(keytab)),
        replay_cache_("file2:" + replay_cache),
        local_realm_(std::move(local_realm)) {}
  ~Gssapi() override { gss_delete_sec_context(&minor_, &context_, GSS_C_NO_BUFFER); }
  Gssapi(const Gssapi&) = delete;
  Gssapi& operator=(const Gssapi&) = delete;

  SaslStep step(std::string_view token) override {
    SaslStep next = client_.empty() ? accept(token) : has_offered_ ? finish(token) : offer();
    next.name = client_;
    next.realm = realm_of(client_);
    next.is_local_principal = next.realm == local_realm_;
    return next;
  }

 private:
  SaslStep accept(std::string_view token) {
    std::array<gss_key_value_element_desc, 2> places = {
        {{"keytab", keytab_.c_str()}, {"rcache", replay_cache_.c_str()}}};
    const gss_key_value_set_desc store{2, places.data()};
    // Excludes SPNEGO, and IAKERB, for which the library would call the KDC.
    gss_OID_set_desc mechanisms{1, gss_mech_krb5};
    gss_cred_id_t keys = GSS_C_NO_CREDENTIAL;
    OM_uint32 major = gss_acquire_cred_from(&minor_, GSS_C_NO_NAME, GSS_C_INDEFINITE, &mechanisms,
                                            GSS_C_ACCEPT, &store, &keys, nullptr, nullptr);
    if (major != GSS_S_COMPLETE) return failure(major, ErrorCode::kIo);
    gss_buffer_desc in = borrow(token);
    gss_buffer_desc out{};
    major = gss_accept_sec_context(&minor_, &context_, keys, &in, GSS_C_NO_CHANNEL_BINDINGS,
                                   nullptr, nullptr, &out, nullptr, nullptr, nullptr);
    std::string reply = take(out);
    OM_uint32 ignored = 0;
    gss_release_cred(&ignored, &keys);
    if (major != GSS_S_COMPLETE) return failure(major);

    gss_name_t client = GSS_C_NO_NAME;
    gss_inquire_context(&minor_, context_, &client, nullptr, nullptr, nullptr, nullptr, nullptr,
                        nullptr);
    client_ = take(client);
    if (client_.empty() || client_.starts_with("WELLKNOWN/ANONYMOUS@")) {
      return refuse_sasl("the ticket is anonymous");
    }
    // There is a reply if the client authenticates the server too. It answers with an empty token.
    if (reply.empty()) return offer();
    return {.reply = std::move(reply)};
  }

  SaslStep offer() {
    has_offered_ = true;
    gss_buffer_desc in = borrow(kNoLayer);
    gss_buffer_desc out{};
    const OM_uint32 major = gss_wrap(&minor_, context_, 0, GSS_C_QOP_DEFAULT, &in, nullptr, &out);
    if (major != GSS_S_COMPLETE) return failure(major);
    return {.reply = take(out)};
  }

  SaslStep finish(std::string_view token) {
    gss_buffer_desc in = borrow(token);
    gss_buffer_desc out{};
    const OM_uint32 major = gss_unwrap(&minor_, context_, &in, &out, nullptr, nullptr);
    const std::string choice = take(out);
    if (major != GSS_S_COMPLETE) return failure(major);
    if (choice.size() < kNoLayer.size() || choice.front() != kNoLayer.front()) {
      return refuse_sasl("the client requires a security layer: use TLS instead");
    }
    // The rest is an authorization id, which grants nothing: the name is the ticket's. Clients send
    // what their user typed, and the KDC may have changed its case or replaced it.
    return {.is_last = true};
  }

  SaslStep failure(OM_uint32 major, ErrorCode code = ErrorCode::kUnauthenticated) const {
    constexpr std::size_t kShownBytesMax = 300;  // the text may have names from the token
    const bool has_detail = major == GSS_S_FAILURE && minor_ != 0;
    OM_uint32 ignored = 0;
    OM_uint32 position = 0;
    gss_buffer_desc text{};
    gss_display_status(&ignored, has_detail ? minor_ : major,
                       has_detail ? GSS_C_MECH_CODE : GSS_C_GSS_CODE, GSS_C_NO_OID, &position,
                       &text);
    const bool is_own = std::ranges::contains(kFileErrors, minor_);
    return {.status = make_error(is_own ? ErrorCode::kIo : code, "Kerberos reports {:?}",
                                 take(text).substr(0, kShownBytesMax))};
  }

  const std::string keytab_;
  const std::string replay_cache_;
  const std::string local_realm_;
  gss_ctx_id_t context_ = GSS_C_NO_CONTEXT;
  OM_uint32 minor_ = 0;  // of the last call
  std::string client_;   // empty until the ticket is accepted
  bool has_offered_ = false;
};

class MemoryKeytab final : public Keytab {
 public:
  MemoryKeytab() = default;
  ~MemoryKeytab() override {
    if (copy_ != nullptr) krb5_kt_close(library_, copy_);
    krb5_free_context(library_);
  }
  MemoryKeytab(const MemoryKeytab&) = delete;
  MemoryKeytab& operator=(const MemoryKeytab&) = delete;

  std::unique_ptr<SaslMechanism> start(const std::string& replay_cache) const override {
    return std::make_unique<Gssapi>(name_, replay_cache, local_realm_);
  }

  std::string foreign_default_realm() const override {
    return has_local_key_ ? std::string() : local_realm_;
  }

  Status read(const std::string& path) {
    std::vector<krb5_keytab_entry> keys;
    krb5_error_code code = krb5_init_context(&library_);
    if (code != 0) return failure(code, "krb5.conf, or the file in KRB5_CONFIG, cannot be read: ");
    code = krb5_kt_resolve(library_, name_.c_str(), &copy_);
    if (code == 0) code = read_default_realm();
    if (code == 0) code = list("FILE:" + path, keys);
    const bool takes_all = std::ranges::none_of(keys, is_for_zookeeper);
    for (krb5_keytab_entry& key : keys) {
      if (code == 0 && (takes_all || is_for_zookeeper(key))) {
        code = krb5_kt_add_entry(library_, copy_, &key);
        const krb5_data& realm = key.principal->realm;
        if (local_realm_.empty()) local_realm_.assign(realm.data, realm.length);
        if (local_realm_ == std::string_view(realm.data, realm.length)) has_local_key_ = true;
      }
      krb5_free_keytab_entry_contents(library_, &key);
    }
    if (code == 0 && keys.empty()) return make_error(ErrorCode::kInvalidArgument, "it has no key");
    return code == 0 ? Status::success() : failure(code, "");
  }

 private:
  Status failure(krb5_error_code code, std::string_view prefix) const {
    const char* const text = krb5_get_error_message(library_, code);
    Error error = make_error(ErrorCode::kInvalidArgument, "{}{}", prefix, text);
    krb5_free_error_message(library_, text);
    return error;
  }

  static bool is_for_zookeeper(const krb5_keytab_entry& key) {
    const krb5_data* const service = key.principal->data;
    return key.principal->length > 0 &&
           std::string_view(service->data, service->length) == "zookeeper";
  }

  // krb5_get_default_realm() may use DNS.
  krb5_error_code read_default_realm() {
    profile_t profile = nullptr;
    if (const krb5_error_code code = krb5_get_profile(library_, &profile)) return code;
    char* realm = nullptr;
    const auto code =
        profile_get_string(profile, "libdefaults", "default_realm", nullptr, "", &realm);
    if (code == 0) local_realm_ = realm;
    profile_release_string(realm);
    profile_release(profile);
    return static_cast<krb5_error_code>(code);
  }

  krb5_error_code list(const std::string& name, std::vector<krb5_keytab_entry>& keys) {
    krb5_keytab file = nullptr;
    krb5_error_code code = krb5_kt_resolve(library_, name.c_str(), &file);
    if (code != 0) return code;
    krb5_kt_cursor cursor = nullptr;
    code = krb5_kt_start_seq_get(library_, file, &cursor);
    if (code == 0) {
      krb5_keytab_entry key{};
      while ((code = krb5_kt_next_entry(library_, file, &key, &cursor)) == 0) keys.push_back(key);
      krb5_kt_end_seq_get(library_, file, &cursor);
    }
    krb5_kt_close(library_, file);
    return code == KRB5_KT_END ? 0 : code;
  }

  // The library finds the copy by this name, as long as `copy_` is open.
  const std::string name_ = fmt::format("MEMORY:{}", static_cast<const void*>(this));
  krb5_context library_ = nullptr;
  krb5_keytab copy_ = nullptr;
  std::string local_realm_;  // the default realm, as in ZooKeeper; without one, the first key's
  bool has_local_key_ = false;
};

}  // namespace

Result<std::unique_ptr<Keytab>> read_keytab(const std::string& path) {
  auto keytab = std::make_unique<MemoryKeytab>();
  if (const Status status = keytab->read(path); !status.ok()) return status.error();
  return std::unique_ptr<Keytab>(std::move(keytab));
}

}  // namespace coord::service

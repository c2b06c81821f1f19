#include "service/http/credentials.h"

#include <string>

#include "raft/base/ascii.h"
#include "schema/codec.h"
#include "service/http/arguments.h"
#include "service/http/server.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

Status read_credentials(std::string_view authorization, schema::Credentials::Builder out) {
  const std::string_view scheme = take_until(authorization, ' ');
  const std::string_view value = trim(authorization);
  if (equals_ignoring_case(scheme, "Bearer") && !value.empty()) {
    return frontend::set_token(value, out);
  }
  auto pair = equals_ignoring_case(scheme, "Basic") ? from_base64(value) : std::nullopt;
  if (!pair || !pair->contains(':')) {
    return make_error(ErrorCode::kUnauthenticated,
                      "the Authorization header must be Bearer TOKEN, or Basic with USER:PASSWORD "
                      "in base64");
  }
  std::string_view password = *pair;
  auto account = out.initPassword();
  account.setUser(to_text(std::string(take_until(password, ':'))));
  account.setPassword(to_data(password));
  wipe(pair->data(), pair->size());
  return Status::success();
}

}  // namespace

const frontend::LoginPolicy kLoginPolicy{
    .profile = kProfile, .client_name = "http", .parse = read_credentials};

std::string_view credentials_of(const Request& request) {
  const auto header = request.header(Header::kAuthorization);
  // An empty header is malformed, and must not fall back to the client certificate.
  return header && header->empty() ? " " : header.value_or("");
}

Result<std::string> credentials_of_form(std::string_view body) {
  Arguments form(body);
  const std::string token = form.text("token").value_or("");
  if (Status status = form.finish(); !status.ok()) return status.error();
  return token.empty() ? token : "Bearer " + token;
}

std::string_view client_name(const Request& request) {
  const std::string_view agent = request.header(Header::kUserAgent).value_or("");
  const std::string_view product = agent.substr(0, agent.find_first_of("/ "));
  // Pages of other origins have been refused by now.
  if (product == "Mozilla" &&
      (request.header(Header::kOrigin) || request.header(Header::kReferer) ||
       request.header(Header::kSecFetchSite) == "same-origin")) {
    return "console";
  }
  constexpr std::size_t kNameBytesMax = 64;
  return product.substr(0, kNameBytesMax);
}

}  // namespace coord::service::http

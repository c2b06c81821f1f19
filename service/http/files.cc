#include "service/http/files.h"

#include <algorithm>
#include <string>

#include "raft/base/printable.h"
#include "service/http/routes/routes.h"

namespace coord::service::http {

namespace {

std::string_view type_of_file(std::string_view name) {
  if (name.ends_with(".html")) return "text/html; charset=utf-8";
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  return name.ends_with(".svg") ? "image/svg+xml" : kJsonType;
}

// The query is ignored: links often gain tracking parameters.
Response file_response(const Request& request, std::string_view name) {
  const auto files = embedded_files();
  const auto file = std::ranges::find(files, name, &EmbeddedFile::name);
  if (file == files.end())
    return problem(404, "unknownRoute", "there is no file " + printable(name));
  // Searching also finds the weak tag that a compressing proxy makes of it.
  const std::string_view cached = request.header(Header::kIfNoneMatch).value_or("");
  const bool unchanged = cached == "*" || cached.contains(file->etag);
  Response response =
      unchanged ? Response("", "", 304) : Response(type_of_file(name), std::string(file->content));
  response.add_header("ETag", file->etag);
  response.is_console = name.starts_with("console/");
  return response;
}

rpc::Task<Response> get_openapi(Exchange& exchange) {
  co_return file_response(exchange.request, "openapi.json");
}

rpc::Task<Response> get_console_file(Exchange& exchange) {
  if (exchange.captures.empty()) co_return file_response(exchange.request, "console/index.html");
  const std::string& name = exchange.captures.front();
  if (name != "index.html") co_return file_response(exchange.request, "console/" + name);
  // The page's links are relative to the root.
  Response moved(kTextType, "", 301);
  moved.add_header("Location", "../");
  co_return moved;
}

}  // namespace

const RouteTable kFileRoutes = {
    {Method::GET, "/v1/openapi.json", get_openapi, Route::Kind::kFile},
    {Method::GET, "/", get_console_file, Route::Kind::kFile},
    {Method::GET, "/console/{file}", get_console_file, Route::Kind::kFile},
};

}  // namespace coord::service::http

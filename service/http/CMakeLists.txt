file(GLOB embedded RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS
     ../console/*.html ../console/*.js ../console/*.css ../console/*.svg)
list(APPEND embedded openapi.json)
list(JOIN embedded "," embedded_names)
set(embedded_source ${CMAKE_CURRENT_BINARY_DIR}/embedded_files.cc)
add_custom_command(
  OUTPUT ${embedded_source}
  COMMAND ${CMAKE_COMMAND} -DFILES=${embedded_names} -DOUTPUT=${embedded_source}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
  DEPENDS embed.cmake ${embedded}
  COMMENT "Embedding the console and openapi.json"
  VERBATIM)
# A change to the console then compiles nothing else.
set_source_files_properties(${embedded_source} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
                                                          SKIP_LINTING ON)

coord_library(service_http
  SOURCES arguments.cc credentials.cc exchange.cc
          response.cc server.cc files.cc
          wire/origin.cc wire/request.cc wire/syntax.cc wire/websocket.cc
          routes/activity.cc routes/groups.cc routes/jobs.cc
          routes/leases.cc routes/locks.cc routes/maintenance.cc routes/members.cc routes/reads.cc
          routes/routes.cc routes/settings.cc routes/translate.cc routes/txn.cc routes/users.cc routes/watch.cc
          routes/watch_encoder.cc routes/writes.cc ${embedded_source}
  DEPS service_frontend schema_rpc CapnProto::kj-http nlohmann_json::nlohmann_json
       OpenSSL::Crypto)

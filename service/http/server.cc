#include "service/http/server.h"

namespace coord::service::http {

class Server::Impl {};

Server::Server(Options, Dependencies) {}
Server::~Server() = default;
kj::Promise<void> Server::serve(kj::Own<kj::AsyncIoStream>, ClientPeer, Routes) {
  return kj::READY_NOW;
}
Server::Stats Server::stats() const {
  return {};
}

}  // namespace coord::service::http

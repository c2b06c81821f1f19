// Decoding of commands: the payload of a log entry, and the fields that several writes share.
#pragma once

#include <capnp/serialize.h>

#include "raft/base/bytes.h"
#include "schema/log.capnp.h"

namespace coord::service {

class CommandReader {
 public:
  // Throws kj::Exception if the payload is malformed; so may every later access to the command. The
  // payload must outlive the reader.
  explicit CommandReader(const Bytes& payload);

  schema::Command::Reader get() { return message_.getRoot<schema::Command>(); }

 private:
  // Empty if the payload is aligned, as any payload with its own buffer is: it is read in place.
  const kj::Array<capnp::word> copy_;
  capnp::FlatArrayMessageReader message_;
};

}  // namespace coord::service

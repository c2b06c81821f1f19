// The login file of user add --login.
#pragma once

#include <string>

#include "client/coordctl/context.h"
#include "client/coordctl/io/new_files.h"

namespace coord::ctl {

struct NewLogin {
  std::string user;
  std::string file;
};

// Signs with the ca.key beside the login or CA file in use, or else in the current folder.
Status write_login_file(const Globals& globals, const NewLogin& login, NewFiles& files);
// Connects with the file, because only the members know whether its CA is theirs.
Status try_login_file(const Context& context, const std::string& file);

}  // namespace coord::ctl

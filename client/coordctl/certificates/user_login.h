// The login file of user add --login.
#pragma once

#include <cstdint>
#include <string>

#include "client/coordctl/certificates/authority.h"
#include "client/coordctl/context.h"
#include "client/coordctl/io/new_files.h"

namespace coord::ctl {

struct NewLogin {
  std::string file;
  Authority authority;
  CertificateSubject subject;
  std::string endpoints;
};

// Writes nothing. Finds ca.key beside the login or CA file in use, or else in the current folder.
Result<NewLogin> prepare_login_file(Context& context, const std::string& user,
                                    const std::string& file);
// Stamps the certificate above the name's cut-off. Then connects with the file, because only the
// members know whether its CA is theirs.
Status write_login_file(const Context& context, NewLogin login, std::uint64_t cut_off_ms,
                        NewFiles& files);

}  // namespace coord::ctl

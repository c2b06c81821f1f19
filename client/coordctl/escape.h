// Bytes on a line of text: what is printable as it is, everything else as an escape.
#pragma once

#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::ctl {

// Escapes control characters, backslashes and invalid UTF-8 as \n, \t, \r, \\ or \xHH, so that any
// bytes fit in one tab-separated field. unescape() is the inverse.
std::string escape(std::string_view bytes);

// Like escape(), but in double quotes, which are escaped too. For space-separated words.
std::string quote(std::string_view bytes);

// Like quote(), but truncated to about 60 bytes. For messages.
std::string brief(std::string_view bytes);

// Quotes the text for a shell, if necessary.
std::string shell_word(std::string_view text);

// Fails with kInvalidArgument, naming the invalid escape.
Result<std::string> unescape(std::string_view text);

}  // namespace coord::ctl

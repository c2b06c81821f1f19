// Escaping of users' bytes for messages, logs, labels and terminals.
#pragma once

#include <string>
#include <string_view>

namespace coord {

// Escapes control characters and backslashes as \n, \t, \r, \\ or \xHH, so that any bytes fit in
// one tab-separated field, and can be recovered. Unless the bytes are UTF-8, all that are not ASCII
// are escaped too.
std::string escape(std::string_view bytes);

// Like escape(), but in double quotes, which are escaped too.
std::string quote(std::string_view bytes);

// Like quote(), for messages: escapes invisible characters, and cuts long input with "...".
std::string printable(std::string_view bytes);

}  // namespace coord

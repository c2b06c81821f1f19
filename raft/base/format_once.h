// Compiles fmt's formatter only in error.cc. In fmt 9 it is a template, which adds about 70 KB of
// code to every source that uses format_to() or spdlog. Part of the precompiled headers.
#pragma once

#include <fmt/format.h>

#if FMT_VERSION / 10000 == 9
#define COORD_FORMATTER                                                                     \
  template void fmt::detail::vformat_to<char>(fmt::detail::buffer<char>&, fmt::string_view, \
                                              fmt::format_args, fmt::detail::locale_ref)
extern COORD_FORMATTER;
#endif

// A workaround for g++ 14.2, which crashes ("gimplify_var_or_parm_decl") on a coroutine that has a
// parameter, or a temporary in an awaiting expression, whose destructor may throw. That is true of
// every promise, capability and response, because they contain a kj::Own.
//
// This header makes the destructors of kj::Own, kj::Array and kj::defer() noexcept, so an exception
// from one terminates the process, as it does in Task and in our other classes. It must precede all
// of KJ's headers: the build passes it with -include, and only to a compiler that has the bug
// (coord_uses_tasks in .cmake/coord.cmake).
#pragma once

// What those headers include, so that the macro does not reach it.
#include <stddef.h>
#include <string.h>

#include <cstring>
#include <initializer_list>

// As a specifier this is always true. As an operator it keeps its value.
#define noexcept(condition) noexcept((static_cast<void>(condition), true))
#include <kj/array.h>
#include <kj/common.h>
#include <kj/memory.h>
#undef noexcept

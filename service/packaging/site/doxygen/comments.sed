# Turns the headers' plain comments into Doxygen's.

# The first comment describes the file. Dropping the pragma restores the numbers of the lines after it.
1s|^//|/// @file\n///|
/^#pragma once/d
# Doxygen warns about a specialization in std, because it lacks the template. Those follow our namespace.
/^}  \/\/ namespace coord$/,/^namespace/{/^(}  \/\/ )?namespace/!s|.*||}
# Friend classes are private. The end of a namespace, and a title under a rule, describe no declaration.
s/^ *friend (class|struct) .*;//
s|// namespace.*||
/^\/\/ -{20}/,/^$/s|.*||
# "---- Title. Text" starts a group of members.
s|^( *)// ---- ([^.]*)\.? ?|\1/// @name \2\\ilinebr |
# Doxygen would turn the start of a flag into a dash.
/\/\//s/ --([a-z])/ \\--\1/g
# An indented example, a comment before a declaration, and a comment after one.
s|^( *)//   |\1///     |
s#^( *)//( |$)#\1///\2#
s|([^ ]  +)// |\1///< |

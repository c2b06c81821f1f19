#include "raft/base/text.h"

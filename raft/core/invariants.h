#include "raft/core/core.h"

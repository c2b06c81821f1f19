#include "raft/base/backoff.h"

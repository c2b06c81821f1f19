#include "raft/transport/transport.h"

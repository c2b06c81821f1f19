#include "raft/node/snapshot_transfer.h"

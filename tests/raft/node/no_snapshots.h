#include "tests/raft/node/fake_snapshots.h"

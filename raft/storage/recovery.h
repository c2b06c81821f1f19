#include "raft/storage/segment.h"

#include "tests/sim/stage.h"

#include "service/state/state.h"

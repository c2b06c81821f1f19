#include "service/state/sessions.h"

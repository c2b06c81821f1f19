#include "service/api/validate.h"

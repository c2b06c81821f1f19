#include "service/replica/digest_checker.h"

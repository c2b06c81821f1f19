#include "service/server/data_directory.h"

/* Former path of the header below. */
#pragma once

#include "node/core/report/report_json.h"

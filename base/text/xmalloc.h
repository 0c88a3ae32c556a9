/* The former path of base/xmalloc.h. New code includes that header directly. */
#pragma once

#include "base/xmalloc.h"

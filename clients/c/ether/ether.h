/* Lets programs that include Ether's "ether/ether.h" compile unchanged. */
#include "../ether.h"

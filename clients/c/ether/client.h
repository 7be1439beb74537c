/* Lets programs that include Ether's "ether/client.h" compile unchanged. */
#include "../ether.h"

/** How much memory a node lends. The memory module and the privileged process both need it. */

/** The fraction of memory that is lent unless the owner configures an amount. */
export const defaultLentFraction = 0.25;

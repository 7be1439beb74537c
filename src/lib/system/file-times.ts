/** Facts about the times that the kernel gives to files. */

/** The times of files lag the clock by up to one tick of the kernel. */
export const fileTimeLagMs = 20;

/** The parts of failure messages that the drivers and the worker share. */

/** The start of the failure message for an attempt whose command never ran. */
export const notStarted = 'the command could not be started: ';

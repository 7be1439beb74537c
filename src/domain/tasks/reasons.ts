/** The parts of failure messages that the drivers and the worker share. */

/** The start of the failure message for an attempt whose command never ran. */
export const notStarted = 'the command could not be started: ';

/** Begins the reason of a task whose command has ended, and whose outputs the controller cannot store yet. */
export const waitingForSpace = 'waiting for space to store the outputs';

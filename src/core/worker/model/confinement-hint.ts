/** Guesses from the errors of a failed task whether Landlock denied it a path. */

const deniedMessage = /permission denied|\bEACCES\b/i;

/** Returns a hint for a task that Landlock confined, or undefined if its errors are unrelated. */
export function confinementHint(errors: string): string | undefined {
  if (!deniedMessage.test(errors)) return undefined;
  return 'hint: this node has no sandbox, so a task can read only system directories, and write only its working directory and $TMPDIR; send files with --input or --sync, or get a sandbox with its own /tmp by running on the node: sudo muster setup';
}

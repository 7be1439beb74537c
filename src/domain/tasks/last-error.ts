/** Condenses the end of a failed program's output to one line. */

/** Enough for a stack trace, or for the advice that follows an error. */
const linesMax = 30;
const lineCharsMax = 200;
/** Matches `TypeError:`, `Error [CODE]:`, `java.io.IOException:`, `FATAL:` and `panic:`. */
const errorLabel = /(error|exception|fatal|panic)( ?\[\w+\])?:/i;

/**
 * Returns the last line, or null without output. Node.js, Java and Go print their error before the stack
 * trace, so the closest earlier line with an error label comes first.
 */
export function lastErrorOf(output: string): string | null {
  const lines = output
    .trimEnd()
    .split(/[\r\n]+/)
    .slice(-linesMax)
    .map((line) => line.trim());
  const last = lines.at(-1);
  if (!last) return null;
  const labelled = lines.findLast((line) => errorLabel.test(line)) ?? last;
  const end = last.slice(-lineCharsMax);
  return labelled === last ? end : `${labelled.slice(0, lineCharsMax)} … ${end}`;
}

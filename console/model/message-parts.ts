/** Finds the commands in a message of the controller, so that the console can show them as code. */

/** A span in backticks, or a command that ends at punctuation or at a conjunction. */
const command = /`([^`]+)`|\b((?:sudo )?muster [a-z].*?)(?=[;,)\n]| \(| (?:or|and) |\.?$|\. )/;

/** Returns the message's words unchanged and in order. */
export function messageParts(
  text: string,
): readonly { readonly text: string; readonly isCode: boolean }[] {
  // `split` puts the two groups after each piece of prose. The group that did not match is undefined.
  return text
    .split(command)
    .flatMap((part, at) => (part ? { text: part, isCode: at % 3 > 0 } : []));
}

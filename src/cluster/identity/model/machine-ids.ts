/**
 * Marks by which a machine is known again, so that a copied data directory is noticed on the machine
 * it was copied to: values (or their salted hashes, which is what is kept) by name. A mark that cannot
 * be read is absent.
 */
export type MachineMarks = Readonly<Record<string, readonly string[]>>;

/** Network cards come and go, so they count only where nothing better is known of both. */
const weak = 'mac';

/**
 * Is this the machine that the marks were taken on? Any strong mark that both have and that differs
 * says no: a cloned disk brings its machine id along, but not the board.
 * @returns null when there is nothing to compare
 */
export function isSameMachine(known: MachineMarks, here: MachineMarks): boolean | null {
  const shared = Object.keys(known).filter((mark) => Object.hasOwn(here, mark));
  const strong = shared.filter((mark) => mark !== weak);
  const compared = strong.length > 0 ? strong : shared;
  if (compared.length > 0) {
    return compared.every((mark) => here[mark]?.some((value) => known[mark]?.includes(value)));
  }
  const nothing = Object.keys(known).length === 0 || Object.keys(here).length === 0;
  return nothing ? null : false;
}

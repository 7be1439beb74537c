/** The text that the CLI and the console show for the access rule of a service. */

/** Describes a rule for users, as in "operator role or higher, alice". */
export function describeAccess({
  role,
  users = [],
}: {
  readonly role?: string;
  readonly users?: readonly string[];
}): string {
  const parts = [...(role === undefined ? [] : [`${role} role or higher`]), ...users];
  return parts.length === 0 ? 'any signed-in user or API key' : parts.join(', ');
}

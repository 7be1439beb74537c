/** Combines a user's unsaved edits with a newer state of the edited object. */

export const isSame = (left: unknown, right: unknown): boolean =>
  JSON.stringify(left) === JSON.stringify(right);

/** Keeps the fields that were edited since `base`, and takes all others from `current`. */
export function mergeFields<Values extends object>(
  base: Values,
  edited: Values,
  current: Values,
): Values {
  const before = new Map(Object.entries(base));
  const own = Object.entries(edited).filter(([name, value]) => !isSame(value, before.get(name)));
  return { ...current, ...Object.fromEntries(own) };
}

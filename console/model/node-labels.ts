/** Converts the edited labels of a node to the changes that the API takes. */

/** Returns `NAME=VALUE` for each label that is new or changed, and `NAME=` for each that was removed. */
export function labelChanges(
  before: Readonly<Record<string, string>>,
  text: string,
): readonly string[] {
  const words = text
    .replaceAll(/[ \t]*=[ \t]*/g, '=')
    .split(/[\s,]+/)
    .filter(Boolean);
  const names = new Set(words.map((word) => word.split('=')[0]));
  const present = new Set(Object.entries(before).map((label) => label.join('=')));
  return [
    ...Object.keys(before).flatMap((name) => (names.has(name) ? [] : `${name}=`)),
    ...words.filter((word) => !present.has(word)),
  ];
}

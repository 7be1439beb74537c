/** Puts the controller's errors into the words of a form, which has fields instead of options. */

/** The label of each field of a form, by the API's name for the field. */
export type FieldLabels = ReadonlyMap<string, string>;

interface ErrorTexts {
  readonly reasonCode?: string | undefined;
  readonly message: string;
  readonly details: string | null;
  readonly suggestion: string | null;
}

const option = /`?(?<![\w-])--([a-z][a-z-]*)`?/g;

/**
 * Names the field that takes the place of each command line option, and omits the advice for which the form
 * has no field. A complete command stays, because the console's terminal runs it.
 */
export function adviceInForm(suggestion: string | null, labels: FieldLabels): string | null {
  const clauses = (suggestion?.split(/(?=; |, or )/) ?? []).flatMap((clause) => {
    if (/\bmuster [a-z]/.test(clause.split('--')[0] ?? '') && clause.includes('--')) return clause;
    const labelOf = (name = '') => labels.get(name.replaceAll('-', '_'));
    if ([...clause.matchAll(option)].some(([, name]) => labelOf(name) === undefined)) return [];
    return clause.replace(option, (_, name: string) => `“${labelOf(name)}”`);
  });
  return clauses.join('').replace(/^[;,] (or )?/, '') || null;
}

/** The text below the field that an error is about. */
export function textAtField(error: ErrorTexts, labels: FieldLabels): string {
  const { reasonCode, message, details, suggestion } = error;
  // The field takes the place of the option that the suggestion names.
  if (reasonCode === 'needs_option') return [message, details].filter(Boolean).join('; ');
  // The field has its own hint, which replaces the description in the API's schema.
  const advice = suggestion?.startsWith('field description:') ? null : suggestion;
  return [details ?? message, adviceInForm(advice, labels)].filter(Boolean).join('; ');
}

/**
 * Rejects words that the project used in place of standard technical terms, in file names,
 * identifiers, comments, messages and documentation. docs/glossary.md defines the terms to use.
 */
import type { Finding, SourceFile } from './source.ts';

/** Each retired word and its replacement. Plurals are matched too. */
const replacements: Readonly<Record<string, string>> = {
  anew: '"again", "restart" or "recreate"',
  anybody: 'the subject, such as "any client"',
  door: '"server", "listener", "endpoint" or "port"',
  folder: '"directory"',
  mend: '"fix"',
  patience: '"timeout"',
  seat: '"controller dependencies"',
  somebody: 'the subject, such as "a client"',
  stranger: '"unauthenticated client" or "unknown peer"',
  told: '"sent", "reported" or "notified"',
  visitor: '"client"',
  whereabouts: '"local addresses"',
  whoever: 'the subject, such as "the caller"',
  workshop: '"worker dependencies"',
};

/** Names that other projects define, or that stored data contains. */
const fixedNames = /\bnew Visitor\b|\bVisitor\b(?=.*'oxc-parser')|\bsecretsFolder\b/g;

/** Files that must quote retired words. */
const exemptFiles =
  /^(docs\/migrating\/pre-release\.md|package-lock\.json)$|retired-terms|\.txt$|\/fixtures\//;

/** Finds retired words. A line that needs one, to read old data for example, says "legacy name". */
export function retiredTerms(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => !exemptFiles.test(path))
    .flatMap(({ path, text }) => [
      ...messagesFor(path).map((message) => ({ path, line: 1, message: `file name: ${message}` })),
      ...text.split('\n').flatMap((line, index) => {
        if (line.includes('legacy name')) return [];
        return messagesFor(line).map((message) => ({ path, line: index + 1, message }));
      }),
    ]);
}

function messagesFor(text: string): readonly string[] {
  // Splits camelCase, snake_case and kebab-case names into words.
  const words = text.replace(fixedNames, '').match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])/g) ?? [];
  return words.flatMap((word) => {
    const singular = word.toLowerCase().replace(/(?<!about)s$/, '');
    if (!Object.hasOwn(replacements, singular)) return [];
    return [`"${word}" is a retired term: use ${replacements[singular]}`];
  });
}

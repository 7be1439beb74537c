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
  fleet: '"cluster" or "nodes"',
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

/** Retired identifiers whose words have other valid meanings, such as a Unix group or a GPU device. */
const identifiers: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  [/\b(?:Group(?:Record|View|Result\w*|Progress|Operations)|isGroupId)\b/, '"job array"'],
  [/\b(?:submit|show|follow|fetch|waitFor)Group\b|\bmuster groups\b/, '"job array"'],
  [/\b(?:Device(?:View|GpuView|Operations)|[fF]ollow(?:ed)?Devices)\b/, '"node"'],
  [/\b(?:TestMember|MemberRenew\w+|onMemberChanged)\b/, '"node"'],
  [/\b(?:GroupMember|NewMember)\b/, '"task" or "replica"'],
];

/** Names that other projects define, or that stored data and old URLs contain. */
const fixedNames =
  /\bnew Visitor\b|\bVisitor\b(?=.*'oxc-parser')|\/fleet\b(?![-.])|\bFleet line\b|\btemp_folder\b/g;

/** Files that must quote retired words. */
const exemptFiles = /^package-lock\.json$|retired-terms|\.txt$|\/fixtures\//;

/** Finds retired words. */
export function retiredTerms(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => !exemptFiles.test(path))
    .flatMap(({ path, text }) => [
      ...messagesFor(path).map((message) => ({ path, line: 1, message: `file name: ${message}` })),
      ...text
        .split('\n')
        .flatMap((line, index) =>
          messagesFor(line).map((message) => ({ path, line: index + 1, message })),
        ),
    ]);
}

function messagesFor(text: string): readonly string[] {
  // Splits camelCase, snake_case and kebab-case names into words.
  const words = text.replace(fixedNames, '').match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])/g) ?? [];
  const retiredWords = words.flatMap((word) => {
    const singular = word.toLowerCase().replace(/(?<!about)s$/, '');
    if (!Object.hasOwn(replacements, singular)) return [];
    return [`"${word}" is a retired term: use ${replacements[singular]}`];
  });
  const retiredNames = identifiers.flatMap(([pattern, replacement]) => {
    const [name] = pattern.exec(text) ?? [];
    return name === undefined ? [] : [`"${name}" is a retired name: use ${replacement}`];
  });
  return [...retiredWords, ...retiredNames];
}

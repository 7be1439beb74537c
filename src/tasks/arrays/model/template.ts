/**
 * Substitutes the items of a job array into its task template, using the placeholders of GNU
 * parallel.
 */
import { pinned } from '../../model/placement/selector.ts';
import type { FileRef, TaskSpec } from '../../model/spec.ts';

/** The data that is specific to one element of a job array. */
export interface GroupItem {
  /** Replaces `{}` and the other placeholders in the command and the output paths. */
  readonly text?: string;
  /** Input files for this element, in addition to the template's. */
  readonly inputs?: readonly FileRef[];
  /** Id of the node that this element is pinned to. */
  readonly node?: string;
}

const placeholder = /\{(|\.|\/|\/\/|\/\.|#)\}/g;

/** Replaces the placeholders as GNU parallel does. `{#}` becomes the element's index. */
export function substitutePlaceholders(template: string, text: string, index: number): string {
  return template.replace(placeholder, (_, kind: string) => partOf(text, kind, index));
}

export function hasPlaceholder(template: string): boolean {
  return template.search(placeholder) >= 0;
}

/** Estimates the maximum length of a template after substituting a text of the given length. */
export function filledLengthMax(template: string, textLength: number): number {
  const count = template.match(placeholder)?.length ?? 0;
  return template.length + count * textLength;
}

function partOf(text: string, kind: string, index: number): string {
  const slash = text.lastIndexOf('/') + 1;
  const dot = text.lastIndexOf('.');
  // A leading dot marks a hidden file and does not start an extension.
  const end = dot > slash ? dot : text.length;
  switch (kind) {
    case '.':
      return text.slice(0, end);
    case '/':
      return text.slice(slash);
    case '//':
      return slash === 0 ? '.' : text.slice(0, Math.max(1, slash - 1));
    case '/.':
      return text.slice(slash, end);
    case '#':
      return String(index);
    default:
      return text;
  }
}

/** Builds the task spec of one element from the template. */
export function specOf(template: TaskSpec, item: GroupItem | undefined, index: number): TaskSpec {
  // With `reuse`, the index is compared like any other variable. An element with an item gets it only
  // on request, so that inserting an item does not invalidate the results of the later ones.
  const needsIndex =
    template.reuse &&
    (item?.text === undefined || template.command.some((word) => word.includes('MUSTER_INDEX')));
  const spec = needsIndex
    ? { ...template, env: { ...template.env, MUSTER_INDEX: String(index) } }
    : template;
  if (item === undefined) return spec;
  const { text, inputs = [], node } = item;
  const fill = (word: string) =>
    text === undefined ? word : substitutePlaceholders(word, text, index);
  return {
    ...spec,
    command: spec.command.map(fill),
    // Strip a leading `./`, which `find .` puts on every path.
    ...(spec.outputs && {
      outputs: spec.outputs.map((path) => fill(path).replace(/^(\.\/+)+/, '')),
    }),
    ...(inputs.length > 0 && { inputs: [...(spec.inputs ?? []), ...inputs] }),
    ...(node !== undefined && { requirements: pinned(spec, node) }),
  };
}

/** Splits a shell script into the tokens that are needed to track quoting. */
const shellWord = /\{(?:|\.|\/|\/\/|\/\.|#)\}|\$\(\(|\)\)|\$\(|[\s\S]/gy;

/**
 * Returns the `sh` command line for a script that contains placeholders. Their values are passed as
 * positional parameters, so the shell never interprets a character of a file name, whatever quotes
 * surround the placeholder.
 */
export function shellCommand(script: string): string[] {
  const values: string[] = [];
  // Stack of the closing tokens of the open quotes and parentheses.
  const ends: string[] = [];
  let text = '';
  let isEscaped = false;
  for (const [word] of script.matchAll(shellWord)) {
    const end = ends.at(-1) ?? '';
    if (word.length > 1 && word.startsWith('{')) {
      if (!values.includes(word)) values.push(word);
      const value = `\${${values.indexOf(word) + 1}}`;
      const isBare = end === '"' || end === '))';
      text += isBare ? value : end === "'" ? `'"${value}"'` : `"${value}"`;
      isEscaped = false;
      continue;
    }
    text += word;
    if (isEscaped) isEscaped = false;
    else if (word === '\\' && end !== "'") isEscaped = true;
    else if (word === end) ends.pop();
    else if (word === '))' && end === ')') ends.splice(-2);
    else if (end !== "'") open(word, end, ends);
  }
  return ['sh', '-c', text, 'sh', ...values];
}

function open(word: string, end: string, ends: string[]): void {
  if (word === '$((') ends.push('))');
  else if (word === '$(' || (word === '(' && end !== '"' && end !== '))')) ends.push(')');
  else if (word === '"' || word === '`' || (word === "'" && end !== '"')) ends.push(word);
}

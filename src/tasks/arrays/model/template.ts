import { pinned } from '../../model/placement/selector.ts';
import type { FileRef, TaskSpec } from '../../model/spec.ts';

/** What one element of a group has of its own. */
export interface GroupItem {
  /** Takes the place of `{}` and the like in the command and the outputs. */
  readonly text?: string;
  /** Files of it alone, besides those of all. */
  readonly inputs?: readonly FileRef[];
  /** Id of the only node for it. */
  readonly node?: string;
}

const placeholder = /\{(|\.|\/|\/\/|\/\.|#)\}/g;

/** As GNU parallel has them; `{#}` is the number of the element. */
export function filledIn(template: string, text: string, index: number): string {
  return template.replace(placeholder, (_, kind: string) => partOf(text, kind, index));
}

export function hasPlaceholder(template: string): boolean {
  return template.search(placeholder) >= 0;
}

/** How long it can become with a text of this length. */
export function filledLengthMax(template: string, textLength: number): number {
  const count = template.match(placeholder)?.length ?? 0;
  return template.length + count * textLength;
}

function partOf(text: string, kind: string, index: number): string {
  const slash = text.lastIndexOf('/') + 1;
  const dot = text.lastIndexOf('.');
  // A dot at the beginning of a name hides the file, and begins no ending.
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

/** What the task of one element is to do. */
export function specOf(spec: TaskSpec, item: GroupItem | undefined, index: number): TaskSpec {
  if (item === undefined) return spec;
  const { text, inputs = [], node } = item;
  const fill = (template: string) =>
    text === undefined ? template : filledIn(template, text, index);
  return {
    ...spec,
    command: spec.command.map(fill),
    // `find .` begins every path like this.
    ...(spec.outputs && {
      outputs: spec.outputs.map((path) => fill(path).replace(/^(\.\/+)+/, '')),
    }),
    ...(inputs.length > 0 && { inputs: [...(spec.inputs ?? []), ...inputs] }),
    ...(node !== undefined && { requirements: pinned(spec, node) }),
  };
}

/** What a shell script is made of, as far as quotes are concerned. */
const shellWord = /\{(?:|\.|\/|\/\/|\/\.|#)\}|\$\(\(|\)\)|\$\(|[\s\S]/gy;

/**
 * Arguments of `sh` that run a script with placeholders in it. What takes their place is handed over as
 * arguments, so that no letter of a file name means anything to the shell, whatever quotes stand around it.
 */
export function shellCommand(script: string): string[] {
  const values: string[] = [];
  // What ends each of the quotes and parentheses that are open.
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

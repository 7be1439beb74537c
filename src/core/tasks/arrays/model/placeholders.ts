/**
 * Replaces the placeholders of GNU parallel, such as `{}`, `{.}` and `{2}`, in arguments, paths and shell
 * scripts.
 */

/** The data that the placeholders of one element refer to. */
export interface Element {
  readonly values: readonly string[];
  /** The value of `{#}`. */
  readonly index: number;
}

/** Source of a regular expression for one placeholder. `${1}` is a shell parameter, not a position. */
const source = String.raw`\{(?:#|(?:(?<!\$\{)-?[1-9]\d*)?(?:\.|\/|\/\/|\/\.)?)\}`;
const placeholder = new RegExp(source, 'g');

export function placeholdersOf(template: string): readonly string[] {
  return template.match(placeholder) ?? [];
}

export function hasPlaceholder(template: string): boolean {
  return template.search(placeholder) >= 0;
}

/** Returns 2 for `{2.}` and -1 for `{-1}`, or undefined if the placeholder has no position. */
export function positionOf(word: string): number | undefined {
  const position = Number.parseInt(word.slice(1), 10);
  return Number.isNaN(position) ? undefined : position;
}

/** Returns the words that replace a placeholder: none if the element has no value at its position. */
function wordsOf(word: string, { values, index }: Element): readonly string[] {
  if (word === '{#}') return [String(index)];
  const position = positionOf(word);
  const selected =
    position === undefined ? values : [values.at(position > 0 ? position - 1 : position)];
  const part = word.replace(/[^./]/g, '');
  return selected.filter((value) => value !== undefined).map((value) => partOf(value, part));
}

const unchanged = (value: string) => value;

function partOf(path: string, part: string): string {
  const slash = path.lastIndexOf('/') + 1;
  const dot = path.lastIndexOf('.');
  const end = dot >= slash ? dot : path.length;
  switch (part) {
    case '.':
      return path.slice(0, end);
    case '/':
      return path.slice(slash);
    case '//':
      return directoryOf(path);
    case '/.':
      return path.slice(slash, end);
    default:
      return path;
  }
}

/** Like dirname(1). */
function directoryOf(path: string): string {
  const names = path.split('/');
  const last = names.findLastIndex((name) => name !== '');
  const parent = names.findLastIndex((name, at) => at < last && name !== '');
  if (parent >= 0) return names.slice(0, parent + 1).join('/');
  return path.startsWith('/') ? '/' : '.';
}

/** Fills in an item that is a single text. Positions such as `{2}` are left unchanged. */
export function fillText(template: string, text: string, index: number, quote = unchanged): string {
  return template.replace(placeholder, (word) =>
    positionOf(word) === undefined
      ? quote(wordsOf(word, { values: [text], index }).join(''))
      : word,
  );
}

/** Fills in one argument. Several values split it: `x{}y` becomes `xa` and `by`. */
export function fillArgument(template: string, element: Element): readonly string[] {
  // NUL is a safe separator, because a value cannot contain it.
  return template.replace(placeholder, (word) => wordsOf(word, element).join('\0')).split('\0');
}

/**
 * Fills in a path. `{}` and its variants yield one path per value, and a position at which the element has
 * no value yields no path.
 * @param quote Escapes a value for the syntax of the template.
 */
export function fillPath(template: string, element: Element, quote = unchanged): readonly string[] {
  const words = placeholdersOf(template);
  if (words.some((word) => wordsOf(word, element).length === 0)) return [];
  const fill = (single: Element) =>
    template.replace(placeholder, (word) =>
      quote(wordsOf(word, positionOf(word) === undefined ? single : element).join('')),
    );
  if (words.every((word) => word === '{#}' || positionOf(word) !== undefined))
    return [fill(element)];
  return element.values.map((value) => fill({ ...element, values: [value] }));
}

/** The shells whose quoting rules `parseScript` follows. */
export const shells: readonly string[] = ['sh', 'bash', 'dash', 'zsh'];

/** A shell script that is split at its placeholders. */
export interface Script {
  /** Each placeholder, with the text before it and the token that opened the enclosing quotes, if any. */
  readonly slots: readonly Slot[];
  readonly rest: string;
  /** The script starts with a placeholder. As in GNU parallel, the values are then shell code. */
  readonly isCode: boolean;
}

interface Slot {
  readonly before: string;
  readonly word: string;
  readonly opener: string;
}

/** The tokens that are needed to track quoting. */
const shellToken = new RegExp(String.raw`(${source})|\$\(\(|\)\)|\$\(|[\s\S]`, 'gy');
const closers: Readonly<Record<string, string>> = { '$((': '))', '(': ')', "$'": "'" };

export function parseScript(script: string): Script {
  const slots: Slot[] = [];
  const openers: string[] = [];
  let before = '';
  let previous = '';
  for (const [token, word] of script.matchAll(shellToken)) {
    const opener = openers.at(-1) ?? '';
    const isEscaped = previous === '\\' && opener !== "'";
    if (word !== undefined) slots.push({ before, word, opener });
    else if (!isEscaped) trackQuotes(openers, token, previous);
    before = word === undefined ? before + token : '';
    previous = isEscaped ? '' : token;
  }
  return { slots, rest: before, isCode: slots[0]?.before === '' };
}

function trackQuotes(openers: string[], token: string, previous: string): void {
  const opener = openers.at(-1) ?? '';
  if (token === (closers[opener] ?? opener)) openers.pop();
  else if (opener.endsWith("'")) return;
  else if (token === '))' && opener === '(') openers.splice(-2);
  else if (token === '$((' || token === '"' || token === '`') openers.push(token);
  else if (token === '$(') openers.push('(');
  else if (opener === '"') return;
  else if (token === '(' && opener !== '$((') openers.push('(');
  else if (token === "'") openers.push(previous === '$' ? "$'" : "'");
}

function render(
  { slots, rest, isCode }: Script,
  element: Element,
  insert: (value: string, opener: string) => string,
): string {
  const filled = slots.map(({ before, word, opener }) => {
    const words = wordsOf(word, element).map((value) => (isCode ? value : insert(value, opener)));
    return before + words.join(' ');
  });
  return filled.join('') + rest;
}

/**
 * Returns the arguments that follow `sh -c`. The values are passed as arguments, so the shell does not parse
 * them, whatever quotes surround the placeholder. The script first moves them to variables, because a shell
 * function has its own positional parameters. `commandText` reverses this for display.
 */
export function scriptArguments(script: Script, element: Element): readonly string[] {
  const numbers = new Map<string, number>();
  const text = render(script, element, (value, opener) => {
    const number = numbers.get(value) ?? numbers.size + 1;
    numbers.set(value, number);
    const variable = `\${muster_${number}}`;
    if (opener === '"' || opener === '$((') return variable;
    return opener.endsWith("'") ? `'"${variable}"${opener}` : `"${variable}"`;
  });
  if (numbers.size === 0) return [text];
  const assignments = [...numbers.values()].map((number) => `muster_${number}=\${${number}}`);
  return [`${assignments.join(' ')}; set --; ${text}`, 'sh', ...numbers.keys()];
}

/** Returns a script with the same effect as `scriptArguments`, with the values written into it. */
export function scriptText(script: Script, element: Element): string {
  return render(script, element, (value, opener) => {
    const quoted = quoteWord(value);
    if (quoted === value || !/["']$/.test(opener)) return quoted;
    return `${opener.slice(-1)}${quoted}${opener}`;
  });
}

/** Quotes a word for a shell, in the style that `parallel --dry-run` prints. */
export function quoteWord(word: string): string {
  if (/^[\w.+/-]+$/.test(word)) return word;
  if (word === '') return "''";
  const parts = word.split("'");
  const isEmptyEnd = (part: string, at: number) => part === '' && at % (parts.length - 1) === 0;
  return parts.map((part, at) => (isEmptyEnd(part, at) ? '' : `'${part}'`)).join(`"'"`);
}

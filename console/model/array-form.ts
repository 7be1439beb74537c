/** Converts between the task submission form and the elements of a job array. */

import type { InputOf } from '../../src/client/client.ts';
import { hasPlaceholder } from '../../src/core/tasks/arrays/model/placeholders.ts';
import { shellWords, splitWords } from '../../src/lib/command-text.ts';
import { definedFields } from '../../src/lib/pick.ts';
import { type FormError, linesOf, type Parsed, type TaskForm } from './task-form.ts';

/** The fields of a submission besides its spec. */
export type Elements = Pick<
  InputOf<'POST /arrays'>,
  'array' | 'items' | 'shell' | 'each_node' | 'max_running' | 'fail_fast'
>;
type Item = NonNullable<Elements['items']>[number];

const valuesOf = ({ text, values = [] }: Item) => (text === undefined ? values : [text]);

/** An item with several values, or with one that a line cannot hold, is quoted as in a shell. */
function lineOf(item: Item): string {
  const [first = '', ...others] = valuesOf(item);
  const isPlain = others.length === 0 && linesOf(first)[0] === first;
  return isPlain ? first : shellWords(valuesOf(item)).replaceAll('\n', '\\n');
}

/** The fields of the form that show the elements of an existing job array. */
export function elementFieldsOf({
  array,
  items = [],
}: Elements): Pick<TaskForm, 'times' | 'values'> {
  const count = [array ?? []]
    .flat()
    .reduce((sum, { first, last, step = 1 }) => sum + Math.floor((last - first) / step) + 1, 0);
  return { times: count === 0 ? '' : String(count), values: items.map(lineOf).join('\n') };
}

/**
 * Returns the fields that make the submission a job array, or null for a single task.
 * @param original The job array that is being edited. Its unchanged items keep their files and indexes.
 */
export function elementsOf(form: TaskForm, original: Elements = {}): Parsed<Elements | null> {
  const invalid = (field: string, problem: string): FormError => ({ ok: false, field, problem });
  const { array, each_node: isEach, max_running, fail_fast } = original;
  const valid = (value: Elements): Parsed<Elements> => ({
    ok: true,
    value: { ...definedFields({ max_running, fail_fast }), ...value },
  });
  const times = form.times.trim() || '1';
  if (!/^0*[1-9]\d*$/.test(times)) return invalid('array', 'must be a whole number of at least 1');
  const last = Number(times);
  const lines = linesOf(form.values);
  const field = last > 1 ? 'array' : 'items';
  const isSingle = last === 1 && lines.length === 0;
  if (form.directory.trim() !== '') {
    if (isSingle) return { ok: true, value: null };
    return invalid(field, 'each file in the directory gets one task; leave this field empty');
  }
  if (form.nodes.trim() !== '') {
    if (isSingle) return { ok: true, value: {} };
    return invalid(field, 'a multi-node job runs one task on each node; leave this field empty');
  }
  if (array && lines.length === 0 && form.times === elementFieldsOf(original).times)
    return valid({ array });
  if (isSingle && !isEach && awaitsValues(form.command))
    return invalid(
      'items',
      'enter the values for {}; to pass the braces themselves, put them in quotes',
    );
  if (isSingle) return isEach ? valid({ each_node: true }) : { ok: true, value: null };
  if (lines.length === 0) {
    if (!form.command.includes('{}')) return valid({ array: { first: 1, last } });
    return invalid(
      'items',
      'enter the values for {}, or write $MUSTER_INDEX for the task’s number',
    );
  }
  if (last > 1) return invalid(field, 'each value gets one task; leave this field empty');
  if (!hasPlaceholder(form.command) && original.items === undefined)
    return invalid('command', 'write {} where the command takes each value');
  // The script of another shell, such as `bash -c`, must keep its values quoted too.
  const isScript = original.shell === true && splitWords(form.command)?.[1] === '-c';
  return valid({ items: itemsOf(lines, original.items ?? []), shell: form.isShell || isScript });
}

/** Quoted braces can be JSON, and some programs replace `{}` themselves. */
function awaitsValues(command: string): boolean {
  const unquoted = command.replace(/'[^']*'|"[^"]*"/g, '');
  return unquoted.includes('{}') && !/\b(find|fd|xargs|parallel)\b/.test(unquoted);
}

function itemsOf(lines: readonly string[], originals: readonly Item[]): readonly Item[] {
  const byLine = new Map(originals.map((item) => [lineOf(item), item]));
  const hasSeveral = originals.some((item) => valuesOf(item).length > 1);
  return lines.map((line) => {
    const known = byLine.get(line);
    if (known === undefined) return { values: (hasSeveral && splitWords(line)) || [line] };
    const { text: _text, ...files } = known;
    return { ...files, values: valuesOf(known) };
  });
}

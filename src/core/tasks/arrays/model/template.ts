/** Builds the task spec of a job array's element from the template and the element's item. */

import type { InputDirectory, TaskSpec, TreeEntry } from '../../../../domain/tasks/spec.ts';
import { textOfPath } from '../../../../lib/byte-names.ts';
import { exactPattern } from '../../../../lib/glob.ts';
import { pinned } from '../../../scheduler/placement/selector.ts';
import {
  type Element,
  fillArgument,
  fillPath,
  fillText,
  parseScript,
  placeholdersOf,
  positionOf,
  type Script,
  scriptArguments,
} from './placeholders.ts';

/** The data that is specific to one element of a job array. */
export interface ArrayItem {
  /** Replaces `{}` and its variants in the command and the output paths. */
  readonly text?: string;
  /** Alternative to `text` for any number of values, which positions such as `{2}` select from. */
  readonly values?: readonly string[];
  /** Input files for this element, in addition to the template's. */
  readonly inputs?: TreeEntry[];
  readonly input_directories?: InputDirectory[];
  /** Why the client could not supply the item. Its task fails with this reason, and never runs. */
  readonly error?: string;
  /** Id of the node that this element is pinned to. */
  readonly node?: string;
}

/** Upper bound for the quotes, variable name and assignment that a value adds to a script. */
const valueOverheadLength = 48;

/** Returns an upper bound for the length of the text that replaces one placeholder. */
export function itemLength({ text = '', values }: ArrayItem): number {
  return values?.reduce((sum, value) => sum + value.length + valueOverheadLength, 0) ?? text.length;
}

/** The paths of a template that can have placeholders. */
export function pathTemplatesOf({ outputs = [], task_inputs: inputs = [] }: TaskSpec): string[] {
  return [...outputs, ...inputs.flatMap(({ source = [], path = [] }) => [source, path].flat())];
}

/**
 * Estimates the maximum length of the command and outputs after substitution.
 * @param length The greatest `itemLength` of the items.
 * @param width The greatest number of values in an item.
 */
export function filledLengthMax(spec: TaskSpec, length: number, width: number): number {
  const paths = pathTemplatesOf(spec);
  const lengthOf = (template: string) => template.length + placeholdersOf(template).length * length;
  // A path is repeated for each value, together with the text that replaces its positions.
  const repeatedLength = (path: string) => {
    const words = placeholdersOf(path);
    const positions = words.filter((word) => positionOf(word) !== undefined).length;
    return positions === words.length ? 0 : (path.length + positions * length) * (width - 1);
  };
  const lengths = [...[...spec.command, ...paths].map(lengthOf), ...paths.map(repeatedLength)];
  return lengths.reduce((sum, each) => sum + each, 0);
}

/** Parsed scripts by template command, so that a job array's script is parsed only once. */
const scripts = new WeakMap<readonly string[], Script>();

function shellCommand(command: readonly string[], element: Element): string[] {
  const script = scripts.get(command) ?? parseScript(command.at(-1) ?? '');
  scripts.set(command, script);
  return [...command.slice(0, -1), ...scriptArguments(script, element)];
}

/**
 * Builds the task spec of one element from the template.
 * @param isShell The template's command is `[SHELL, '-c', SCRIPT]`, and the items have `values`.
 */
export function specOf(
  template: TaskSpec,
  item: ArrayItem | undefined,
  index: number,
  isShell = false,
): TaskSpec {
  const { text, values, inputs = [], input_directories: directories = [], node } = item ?? {};
  // With `reuse`, the index is compared like any other variable. An element with an item gets it only
  // on request, so that inserting an item does not invalidate the results of the later ones.
  const needsIndex =
    template.reuse &&
    ((text ?? values) === undefined ||
      template.command.some((word) => word.includes('MUSTER_INDEX')));
  const spec = needsIndex
    ? { ...template, env: { ...template.env, MUSTER_INDEX: String(index) } }
    : template;
  if (item === undefined) return spec;
  const fill = (
    words: readonly string[],
    fillValues: typeof fillPath,
    quote?: typeof exactPattern,
  ) =>
    words.flatMap((word) => {
      if (values !== undefined) return fillValues(word, { values, index }, quote);
      return text === undefined ? word : fillText(word, text, index, quote);
    });
  // Strip a leading `./`, which `find .` puts on every path.
  const fillPaths = (paths: readonly string[], quote?: typeof exactPattern) =>
    fill(paths, fillPath, quote).map((path) => path.replace(/^(\.\/+)+/, ''));
  const outputs = fillPaths(spec.outputs ?? [], (value) => exactPattern(textOfPath(value)));
  const taskInputs = spec.task_inputs?.flatMap(({ task, source = '.', path }) => {
    const paths = path === undefined ? [] : fillPaths([path]);
    return fillPaths([source]).map((filled, at) => {
      const destination = paths[at] ?? paths[0];
      return { task, source: filled, ...(destination !== undefined && { path: destination }) };
    });
  });
  return {
    ...spec,
    command:
      isShell && values !== undefined
        ? shellCommand(spec.command, { values, index })
        : fill(spec.command, fillArgument),
    ...(spec.outputs && { outputs: [...new Set(outputs)] }),
    ...(taskInputs && { task_inputs: taskInputs }),
    ...(inputs.length > 0 && { inputs: mergeInputs(spec.inputs ?? [], inputs) }),
    ...(directories.length > 0 && {
      input_directories: [...(spec.input_directories ?? []), ...directories],
    }),
    ...(node !== undefined && { requirements: pinned(spec, node) }),
  };
}

/** Both lists may have the same directory. */
function mergeInputs(common: readonly TreeEntry[], own: readonly TreeEntry[]): TreeEntry[] {
  const directories = new Set(common.filter((entry) => entry.directory).map(({ path }) => path));
  return [...common, ...own.filter(({ path, directory }) => !(directory && directories.has(path)))];
}

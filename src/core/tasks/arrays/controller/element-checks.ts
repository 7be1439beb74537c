/** Validates the specs of a job array's elements, which can be invalid even if their template is valid. */
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../../../platform/http/api/caller.ts';
import type { Admission } from '../../admission/admission.ts';
import type { BlobAccess } from '../../controller/blob-access.ts';
import { type ArrayTemplate, elementSpec } from '../model/array.ts';
import { hasPlaceholder } from '../model/placeholders.ts';
import { type ArrayItem, filledLengthMax, itemLength, pathTemplatesOf } from '../model/template.ts';

/** Number of elements to validate before yielding to the event loop. */
const validationBatchSize = 500;

interface ChecksDeps {
  readonly admission: Admission;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
}

/** An element's position, and its item if it has one. */
type Element = readonly [position: number, item?: ArrayItem | undefined];

export class ElementChecks {
  readonly #deps: ChecksDeps;

  constructor(deps: ChecksDeps) {
    this.#deps = deps;
  }

  /**
   * @param items Empty if the elements differ only by index.
   * @param start The position of the first of them.
   */
  async check(
    caller: AuthenticatedCaller,
    array: ArrayTemplate,
    items: readonly ArrayItem[],
    start = 0,
  ): Promise<void> {
    const { spec } = array;
    const hasPerElementFiles =
      pathTemplatesOf(spec).some(hasPlaceholder) ||
      items.some((item) => item.inputs ?? item.input_directories);
    const elements: Element[] = items.length > 0 ? items.map((it, at) => [start + at, it]) : [[0]];
    const lengths = elements.map(([, item]) => (item ? itemLength(item) : 0));
    const length = maxOf(lengths);
    const width = maxOf(elements.map(([, item]) => Math.max(1, item?.values?.length ?? 1)));
    // Check the size before substituting: many placeholders times a long item could exhaust memory.
    if (filledLengthMax(spec, length, width) > taskLimits.specBytesMax) {
      throw invalid(
        'the tasks are too large',
        `after substitution, the command and outputs exceed ${taskLimits.specBytesMax} bytes`,
      );
    }
    const sizes = new Map<string, number>();
    await this.#checkElement(caller, array, elements[lengths.indexOf(length)] ?? [0], sizes);
    if (!hasPerElementFiles) return;
    const { inputs = [], outputs = [], task_inputs = [] } = spec;
    const filesPerElement = inputs.length + (outputs.length + task_inputs.length) * width;
    if (elements.length * filesPerElement > taskLimits.arrayFilesMax) {
      throw invalid(
        'the job array has too many files in total',
        `${elements.length} items with up to ${filesPerElement} files each; the limit is ${taskLimits.arrayFilesMax}`,
      );
    }
    await this.#checkFiles(caller, array, elements, sizes);
  }

  /** Validates the elements that a retry runs with new files, by position. */
  async checkRetry(
    caller: AuthenticatedCaller,
    array: ArrayTemplate,
    items: ReadonlyMap<number, ArrayItem>,
  ): Promise<void> {
    const sizes = new Map<string, number>();
    const elements = [...items];
    await this.#checkElement(caller, array, elements[0] ?? [0], sizes);
    await this.#checkFiles(caller, array, elements, sizes);
  }

  /** Validates only the files of these elements. Yields regularly to keep the event loop responsive. */
  async #checkFiles(
    caller: AuthenticatedCaller,
    array: ArrayTemplate,
    elements: readonly Element[],
    sizes: Map<string, number>,
  ): Promise<void> {
    const { inputs = [], outputs = [], task_inputs = [] } = array.spec;
    const files = {
      ...array,
      isShell: false,
      spec: { command: ['true'], inputs, outputs, task_inputs },
    };
    for (const [at, element] of elements.entries()) {
      if (at % validationBatchSize === 0) await new Promise(setImmediate);
      await this.#checkElement(caller, files, element, sizes);
    }
  }

  async #checkElement(
    caller: AuthenticatedCaller,
    array: ArrayTemplate,
    [position, item]: Element,
    sizes: Map<string, number>,
  ): Promise<void> {
    const own = elementSpec(array, position, item);
    const where = item === undefined ? '' : `items/${position}/`;
    const escapingPath = own.outputs?.find((path) => /^\/|(^|\/)\.\.(\/|$)/.test(path));
    if (escapingPath !== undefined) {
      throw invalid(
        'an output file must be inside the working directory',
        `${where}${JSON.stringify(escapingPath.slice(0, 80))} is outside the working directory`,
      );
    }
    const fileSizes = await this.#deps.blobAccess.sizesOf(caller, [own], { sizes });
    this.#deps.admission.check(['validation'], own, {
      caller,
      fileSizes,
      where,
      isElement: true,
      hasResolvedDependencies: true,
    });
  }
}

/** Throws INVALID_ARGUMENT unless the items have the form that the command requires. */
export function checkItems(
  items: readonly Pick<ArrayItem, 'text' | 'values'>[] | undefined,
  command: readonly string[],
  isShell: boolean | undefined,
): void {
  const wrong = (items ?? []).findIndex(
    ({ text, values }) => (text === undefined) === (values === undefined),
  );
  if (wrong >= 0) {
    throw invalid('an item must have either text or values', `items/${wrong} has both or neither`);
  }
  if (!isShell) return;
  if (command.length !== 3 || command[1] !== '-c' || !items?.every(({ values }) => values)) {
    throw invalid(
      'shell requires a shell command and items with values',
      'use a command such as ["sh", "-c", "echo {1}"] and items such as {"values": ["a"]}',
    );
  }
}

function maxOf(numbers: readonly number[]): number {
  return numbers.reduce((most, each) => Math.max(most, each), 0);
}

function invalid(message: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { details });
}

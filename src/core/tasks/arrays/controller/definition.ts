/** Derives from a job array the request that submits it again. */
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { withoutControllerFields } from '../../../../domain/tasks/spec.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Output } from '../../../../platform/http/api/endpoint.ts';
import type { arrays as endpoints } from '../api.ts';
import {
  type ArrayRecord,
  elementSpec,
  indexOf,
  isPinned,
  positionOfIndex,
} from '../model/array.ts';
import type { ArrayStreams } from './streams.ts';

type Definition = Output<typeof endpoints.definition>;

/** @param index Selects one element. That of a multi-node job stands for all ranks. */
export async function definitionOf(
  streams: Pick<ArrayStreams, 'itemsAt' | 'pages'>,
  array: ArrayRecord,
  index?: number,
): Promise<Definition> {
  const spec = withoutControllerFields(array.spec);
  if (spec.nodes !== undefined) return { spec };
  const position = index === undefined ? undefined : positionOfIndex(array, index);
  if (position !== undefined && (position >= array.count || indexOf(array, position) !== index))
    throw new MusterError('NOT_FOUND', `job array ${array.id} has no item ${index}`);
  if (position !== undefined && isPinned(array))
    return { spec: withoutControllerFields(elementSpec(array, position)) };
  const common = {
    spec,
    ...(array.maxRunning !== null && { max_running: array.maxRunning }),
    ...(array.failFast && { fail_fast: true }),
  };
  if (isPinned(array)) return { ...common, each_node: true };
  if (array.items === null && !array.isStreamed)
    return { ...common, array: rangesOf(array, index) };
  if (position === undefined && streams.pages.bytesOf(array.id) > taskLimits.taskReadBytesMax)
    throw new MusterError(
      'RESOURCE_EXHAUSTED',
      `job array ${array.id} has too many items to edit`,
      {
        suggestion: 'correct the muster map command that submitted it, and run that again',
      },
    );
  const positions = position === undefined ? Array(array.count).keys() : [position];
  const items = [...(await streams.itemsAt(array, positions)).values()];
  return { ...common, items, shell: array.isShell ?? false };
}

function rangesOf(array: ArrayRecord, index: number | undefined) {
  const { first, step, count } = array;
  const indexes = index === undefined ? array.indexes : [index];
  return (
    indexes?.map((it) => ({ first: it, last: it })) ?? [
      { first, last: indexOf(array, count - 1), step },
    ]
  );
}

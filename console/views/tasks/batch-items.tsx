/** The items of a batch in a share, for the panel of its task. Only that task can run them again. */

import type { JSX } from 'preact';
import type { TaskView } from '../../../src/client/client.ts';
import { describeBatch } from '../../../src/domain/tasks/share-batch.ts';
import { useEndpoint } from '../../api/live.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { ArrayItems, ArrayProgress } from './array-page.tsx';

export function BatchItems({ task }: { readonly task: TaskView }): JSX.Element {
  const { data, error, refresh } = useEndpoint('GET /arrays', { batch: task.id });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { items: arrays } = data.value;
  if (task.batch?.items === 0) return <p class="warning">No file matches the pattern.</p>;
  return (
    <div class="batch-items">
      {task.batch && <p class="muted">{describeBatch(task.batch)}</p>}
      {arrays.length === 0 && !task.batch && (
        <p class="muted">No item has started. The log has the details.</p>
      )}
      {arrays.map((array) => (
        <ArrayProgress key={array.id} array={array} />
      ))}
      {arrays[0] && <ArrayItems array={arrays[0]} onChanged={refresh} />}
    </div>
  );
}

import type { TaskView } from '../../src/client/client.ts';
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { Meanwhile } from '../parts/notice.tsx';
import { plural, size, visible } from '../pure/format.ts';

/** Nothing is added to what an ended task left; it goes after a day. */
const lookMs = 60_000;

/** The files that a task made. */
export function TaskFiles({ task }: { readonly task: TaskView }) {
  const { id, outputs, outputs_missing: lacksOutputs } = task;
  const bytes = outputs.reduce((sum, { size_bytes: one }) => sum + one, 0);
  return (
    <section aria-label="Files">
      {outputs.length === 0 ? null : (
        <>
          <p class="muted">
            {plural(outputs.length, 'file')}, {size(bytes)}; as its last attempt left them.
          </p>
          <FileList base={`/api/v1/tasks/${id}/outputs/`} files={outputs} />
        </>
      )}
      {lacksOutputs ? <KeptFiles taskId={id} /> : null}
    </section>
  );
}

/** What only its node has, because files that were asked for could not be stored. */
function KeptFiles({ taskId }: { readonly taskId: string }) {
  const load = (signal: AbortSignal) =>
    request('GET /tasks/:id/retained-files', { id: taskId }, { signal });
  const { data, error } = useLive(`kept ${taskId}`, load, lookMs);
  if (data.value === null) return <Meanwhile error={error.value} />;
  const { node, files, files_total: total } = data.value;
  const base = `/api/v1/tasks/${taskId}/retained-files/`;
  return (
    <>
      <p>
        {visible(node)} keeps {plural(total, 'file')} that the task left, for a day:{' '}
        <a download="" href={`${base}*?archive=true`}>
          ↓ all as an archive
        </a>
      </p>
      <FileList base={base} files={files} />
      {total > files.length ? <p class="muted">… and {total - files.length} more</p> : null}
    </>
  );
}

/** Links that download them. */
export function FileList({
  base,
  files,
}: {
  /** Address of the folder that they stand in. */
  readonly base: string;
  readonly files: readonly { readonly path: string; readonly size_bytes: number }[];
}) {
  return (
    <ul class="plain">
      {files.map(({ path, size_bytes: bytes }) => (
        <li key={path}>
          <a download="" href={base + path.split('/').map(encodeURIComponent).join('/')}>
            ↓ {visible(path)}
          </a>{' '}
          <span class="muted">{size(bytes)}</span>
        </li>
      ))}
    </ul>
  );
}

/** The Files tab of the task panel. */
import type { TaskView } from '../../src/client/client.ts';
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { LoadingOrError } from '../components/feedback.tsx';
import { plural, sanitise, size } from '../model/format.ts';

/** Poll interval. Retained files do not change; they only expire after a day. */
const pollMs = 60_000;

/** A task's output files. */
export function TaskFiles({ task }: { readonly task: TaskView }) {
  const { id, outputs, outputs_missing: areOutputsMissing } = task;
  const bytes = outputs.reduce((sum, { size_bytes: fileBytes }) => sum + fileBytes, 0);
  return (
    <section aria-label="Files">
      {outputs.length === 0 ? null : (
        <>
          <p class="muted">
            {plural(outputs.length, 'file')}, {size(bytes)}, from the last attempt.
          </p>
          <FileList base={`/api/v1/tasks/${id}/outputs/`} files={outputs} />
        </>
      )}
      {areOutputsMissing ? <RetainedFiles taskId={id} /> : null}
    </section>
  );
}

/** Files that remain only on the task's node because its outputs could not be stored. */
function RetainedFiles({ taskId }: { readonly taskId: string }) {
  const load = (signal: AbortSignal) =>
    request('GET /tasks/:id/retained-files', { id: taskId }, { signal });
  const { data, error } = useLive(`retained files ${taskId}`, load, pollMs);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { node, files, files_total: total } = data.value;
  const base = `/api/v1/tasks/${taskId}/retained-files/`;
  return (
    <>
      <p>
        {sanitise(node)} retains {plural(total, 'file')} from this task for one day:{' '}
        <a download="" href={`${base}*?archive=true`}>
          ↓ Download all
        </a>
      </p>
      <FileList base={base} files={files} />
      {total > files.length ? <p class="muted">… and {total - files.length} more</p> : null}
    </>
  );
}

/** A list of download links. */
export function FileList({
  base,
  files,
}: {
  /** URL of the directory that contains the files, with a trailing slash. */
  readonly base: string;
  readonly files: readonly { readonly path: string; readonly size_bytes: number }[];
}) {
  return (
    <ul class="plain">
      {files.map(({ path, size_bytes: bytes }) => (
        <li key={path}>
          <a download="" href={base + path.split('/').map(encodeURIComponent).join('/')}>
            ↓ {sanitise(path)}
          </a>{' '}
          <span class="muted">{size(bytes)}</span>
        </li>
      ))}
    </ul>
  );
}

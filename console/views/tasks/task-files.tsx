/** The Files tab of the task panel. */

import { Download } from 'lucide-preact';
import type { TaskView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { withProof } from '../../api/session-proof.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { plural, sanitise, size } from '../../model/format.ts';

/** Poll interval. Listing the files of a running task starts a process on its node. */
const pollMs = 60_000;

/** A task's output files. */
export function TaskFiles({ task }: { readonly task: TaskView }) {
  const { id, outputs, outputs_missing: areOutputsMissing, checkpoint } = task;
  const isRunning = task.state === 'running';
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
      {checkpoint ? <CheckpointFiles taskId={id} savedAt={checkpoint.saved_at} /> : null}
      {areOutputsMissing ||
      task.undeclared_files ||
      task.only_on_node?.files ||
      isRunning ||
      (checkpoint?.problem && task.ended_at !== null) ? (
        <RetainedFiles
          taskId={id}
          isRunning={isRunning}
          isOnlyCopy={task.only_on_node?.files === true}
        />
      ) : null}
    </section>
  );
}

/** The files of the latest checkpoint, which are loaded again after each save. */
function CheckpointFiles({
  taskId,
  savedAt,
}: {
  readonly taskId: string;
  readonly savedAt: string | null;
}) {
  const load = (signal: AbortSignal) =>
    request('GET /tasks/:id/checkpoint', { id: taskId }, { signal });
  const { data, error } = useLive(`checkpoint ${taskId} ${savedAt ?? ''}`, load, pollMs);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <>
      <p>The checkpoint has {plural(data.value.files.length, 'file')}.</p>
      <FileList base={`/api/v1/tasks/${taskId}/checkpoint/`} files={data.value.files} />
    </>
  );
}

/** Files that are only on the task's node, because it is running or they were not stored. */
function RetainedFiles({
  taskId,
  isRunning,
  isOnlyCopy,
}: {
  readonly taskId: string;
  readonly isRunning: boolean;
  readonly isOnlyCopy: boolean;
}) {
  const load = (signal: AbortSignal) =>
    request('GET /tasks/:id/retained-files', { id: taskId }, { signal });
  const { data, error } = useLive(`retained files ${taskId} ${isRunning}`, load, pollMs);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { node, files, files_total: total } = data.value;
  const base = `/api/v1/tasks/${taskId}/retained-files/`;
  return (
    <>
      <p>
        {isRunning
          ? `The task has ${plural(total, 'file')} on ${sanitise(node)}, which may be incomplete:`
          : `${sanitise(node)} retains ${plural(total, 'file')} from this task ${isOnlyCopy ? 'that could not be stored' : 'for up to one day'}:`}{' '}
        <a download="" href={withProof(`${base}*?archive=true`)}>
          <Download aria-hidden="true" /> Download all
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
          <a download="" href={withProof(base + path.split('/').map(encodeURIComponent).join('/'))}>
            <Download aria-label="Download" role="img" /> {sanitise(path)}
          </a>{' '}
          <span class="muted">{size(bytes)}</span>
        </li>
      ))}
    </ul>
  );
}

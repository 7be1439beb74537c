/**
 * The worker's side of checkpoints, which calls the production `Checkpoints` of the controller. A checkpoint
 * is one file, whose size and hash are the milliseconds of work that the task has done.
 */
import type { Checkpoints } from '../../src/core/tasks/checkpoints/controller.ts';
import type { Daemon } from './daemon.ts';
import type { Process } from './process.ts';
import type { AttemptKey } from './store.ts';

const retryMs = 1000;

export const checkpointUploads = { stat: async (sha256: string) => Number(sha256) };

export function restoreCheckpoint(
  daemon: Daemon,
  { taskId, attempt }: AttemptKey,
  done: (restoredMs: number) => void,
): void {
  request(
    daemon,
    (checkpoints) => checkpoints.fetch({ task_id: taskId, attempt }, daemon.machine.id),
    ({ files }) => done(files[0]?.size_bytes ?? 0),
  );
}

/** A process writes its checkpoint when it exits. One that is killed loses the work of its attempt. */
export function saveCheckpoint(
  daemon: Daemon,
  { assignment: { taskId, attempt }, exit, restoredMs }: Process,
  done: () => void,
): void {
  if (exit?.exitCode !== 0) return done();
  const workMs = restoredMs + exit.runMs;
  const files = [{ path: 'model', sha256: String(workMs).padStart(64, '0'), size_bytes: workMs }];
  const report = { task_id: taskId, attempt, content: { files, links: [] }, abandoned: [] };
  request(daemon, (checkpoints) => checkpoints.save(report, daemon.machine.id), done);
}

/** Repeats a request until a controller responds. A rejection fails the run. */
function request<Response>(
  daemon: Daemon,
  send: (checkpoints: Checkpoints) => Promise<Response>,
  done: (response: Response) => void,
): void {
  const { world, controller } = daemon.machine.environment;
  const retry = daemon.host.after(retryMs, () => {
    // Ignore a late response to this request.
    retry.cancelled = true;
    request(daemon, send, done);
  });
  if (!daemon.link || !controller.checkpoints) return;
  const receive = (response: Response) => {
    if (!retry.cancelled) daemon.host.after(0, () => done(response));
    retry.cancelled = true;
  };
  world.spawn(send(controller.checkpoints).then(receive));
}

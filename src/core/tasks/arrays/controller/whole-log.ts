/** Streams the complete output of an ended task from the node that holds it. */
import { once } from 'node:events';
import { PassThrough, type Readable } from 'node:stream';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import type { Emit, LogReadOptions, OutputStream } from '../../controller/logs/log-reader.ts';

export type ReadLog = (
  task: TaskRecord,
  options: LogReadOptions,
  emit: Emit,
  signal: AbortSignal,
) => Promise<unknown>;

/** The node is unreachable, or no longer has all of the output. */
export class IncompleteLog extends Error {}

/** The stream fails with `IncompleteLog` unless it has exactly `sizeBytes`, from the log's start. */
export function openWholeLog(
  readLog: ReadLog,
  task: TaskRecord,
  stream: OutputStream,
  sizeBytes: number,
): Readable {
  const content = new PassThrough();
  const closed = new AbortController();
  content.once('close', () => closed.abort());
  let offset = 0;
  const emit: Emit = async (event) => {
    if (event.kind !== 'output') return;
    if (event.offsetBytes !== offset || offset + event.bytes.length > sizeBytes)
      return void content.destroy(new IncompleteLog());
    offset += event.bytes.length;
    if (!content.write(event.bytes)) await once(content, 'drain', { signal: closed.signal });
  };
  const range = { attempt: null, follow: false, tailBytes: null, resume: null };
  readLog(task, { taskId: task.id, streams: [stream], ...range }, emit, closed.signal).then(
    () => (offset === sizeBytes ? content.end() : content.destroy(new IncompleteLog())),
    () => content.destroy(new IncompleteLog()),
  );
  return content;
}

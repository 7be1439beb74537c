/** Reports a task's stdout as fetched when the caller has consumed all of it. */
import type { Readable } from 'node:stream';
import type { FetchedFiles } from '../core/tasks/api/files.ts';
import type { FollowedEvent } from './follow.ts';

/** If the report is lost, the cluster only keeps the stream longer, so errors are ignored. */
type Confirm = (report: FetchedFiles) => Promise<void>;

export function stdoutReports(id: string, readBytes: number): readonly FetchedFiles[] {
  return readBytes > 0 ? [{ id, outputs: [], stdout_bytes: readBytes }] : [];
}

/** @param body It must begin at the first byte of the stream. */
export async function confirmingBody(
  body: Readable,
  id: string,
  confirm: Confirm,
): Promise<Readable> {
  // `muster run` loads this file, but needs no stream.
  const streams = await import('node:stream');
  async function* chunks(): AsyncGenerator<Buffer> {
    let readBytes = 0;
    // Without an encoding, the body yields buffers.
    for await (const chunk of body as AsyncIterable<Buffer>) {
      readBytes += chunk.length;
      yield chunk;
    }
    for (const report of stdoutReports(id, readBytes)) await confirm(report).catch(() => {});
  }
  // Without a buffer, the generator continues only when the caller has taken the previous chunk.
  const stream = streams.Readable.from(chunks(), { objectMode: false, highWaterMark: 0 });
  return stream.once('close', () => body.destroy());
}

export async function* confirmingEvents(
  events: AsyncIterable<FollowedEvent>,
  confirm: Confirm,
): AsyncGenerator<FollowedEvent> {
  /** By attempt, how much has been read from the start without a gap. */
  const readBytes = new Map<number, number>();
  for await (const event of events) {
    if (event.type === 'log' && event.stream === 'stdout') {
      const { attempt, offset, bytes } = event;
      if (offset === (readBytes.get(attempt) ?? 0)) readBytes.set(attempt, offset + bytes.length);
    } else if (event.type === 'end') {
      const { id, attempt } = event.task;
      for (const report of stdoutReports(id, readBytes.get(attempt) ?? 0))
        await confirm(report).catch(() => {});
    }
    yield event;
  }
}

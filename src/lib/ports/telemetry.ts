/** The interface through which a daemon exports spans and the output of services. */
import type { Readable } from 'node:stream';
import type { DroppedRecords, OutputSource, Span } from '../telemetry.ts';

/** No function blocks or throws. A function is null if its export is disabled. */
export interface Telemetry {
  readonly exportSpans: ((spans: readonly Span[]) => void) | null;
  /** Forwards each line of the stream, and destroys the stream afterwards. */
  readonly forwardOutput: ((source: OutputSource, output: Readable) => void) | null;
  dropped(this: void): DroppedRecords;
  /** Tries once more to deliver the waiting records, for a short time. */
  stop(): Promise<void>;
}

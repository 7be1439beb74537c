/** Reads the output of a volume job. `jobs.ts` describes its format. */

import { type ErrorCode, errorMeanings, MusterError } from '../../../lib/errors.ts';
import { matches } from '../../../lib/validate.ts';
import { frameBytesMax, frameTypes, headerBytes, JobProgress, jobReasons } from './jobs.ts';

/** Decodes the output of a job. The sending node is not trusted to follow the format. */
export class JobOutputDecoder {
  readonly #report: (progress: JobProgress) => void;
  #pending: Buffer = Buffer.alloc(0);
  #isDone = false;
  /** What a successful job has omitted: the lines of its `done` frame. */
  warnings: readonly string[] = [];

  constructor(report: (progress: JobProgress) => void = () => {}) {
    this.#report = report;
  }

  /** Returns the data of the complete frames. Throws the job's error. */
  push(chunk: Buffer): Buffer[] {
    this.#pending = Buffer.concat([this.#pending, chunk]);
    const data: Buffer[] = [];
    while (this.#pending.length >= headerBytes) {
      const [type] = this.#pending;
      const end = headerBytes + this.#pending.readUInt32BE(1);
      if (this.#isDone || end > headerBytes + frameBytesMax) throw invalidOutput();
      if (this.#pending.length < end) break;
      const content = this.#pending.subarray(headerBytes, end);
      this.#pending = this.#pending.subarray(end);
      if (type === frameTypes.done) {
        this.#isDone = true;
        this.warnings = String(content.subarray(0, 8000)).split('\n').filter(Boolean);
      } else if (type === frameTypes.progress) this.#report(progressOf(String(content)));
      else if (type !== frameTypes.data) throw errorOf(String(content));
      else if (content.length > 0) data.push(content);
    }
    return data;
  }

  /** Throws UNAVAILABLE unless the job has reported success. */
  end(nodeName = 'the node'): void {
    if (!this.#isDone)
      throw new MusterError('UNAVAILABLE', `${nodeName} did not finish the operation`);
  }
}

function progressOf(text: string): JobProgress {
  try {
    const parsed: unknown = JSON.parse(text);
    return matches(JobProgress, parsed) ? parsed : {};
  } catch {
    throw invalidOutput();
  }
}

function errorOf(text: string): MusterError {
  const [code = '', message = '', details, cause] = text.slice(0, 2000).split('\0');
  const reason = jobReasons.find((it) => it === cause);
  // Do not pass on UNAUTHENTICATED from a node, because the client would take it to mean that its own
  // credentials are invalid.
  const isKnown = (it: string): it is ErrorCode =>
    Object.hasOwn(errorMeanings, it) && it !== 'UNAUTHENTICATED';
  return isKnown(code)
    ? new MusterError(code, message, {
        details: details || undefined,
        reason: reason && { code: reason },
      })
    : invalidOutput();
}

function invalidOutput(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node sent an invalid response');
}

/**
 * Tracks the volumes whose files are in the working directory of a running replica. Such a volume is *lent*:
 * whatever reads it must first request a mirror of those files. See src/core/task-files/replica-files.ts.
 */

import { MusterError } from '../../lib/errors.ts';
import type { Launch } from '../ports.ts';

export interface Loan {
  /** The name of the replica's attempt. */
  readonly attempt: string;
  /** Makes the volume's directory equal to the files that the replica has written. */
  mirror(): Promise<void>;
  /** Empties that directory, unless `needsMirror` is true. */
  unmirror(): Promise<void>;
}

export class VolumeLoans {
  readonly #loans = new Map<string, Loan>();
  /** The number of `read` results that have not been disposed of, by volume. */
  readonly #readers = new Map<string, number>();
  readonly #isMounted: (name: string) => boolean;

  constructor(isMounted: (name: string) => boolean) {
    this.#isMounted = isMounted;
  }

  add(name: string, loan: Loan): void {
    this.#loans.set(name, loan);
  }

  delete(name: string): void {
    this.#loans.delete(name);
  }

  attemptOf(name: string): string | undefined {
    return this.#loans.get(name)?.attempt;
  }

  needsMirror(name: string): boolean {
    return this.#readers.has(name) || this.#isMounted(name);
  }

  /** Renews the mirrors of those volumes that are lent. */
  async mirror(names: readonly string[]): Promise<void> {
    for (const name of names) await this.#loans.get(name)?.mirror();
  }

  /** Like `mirror`, and keeps the mirrors until the result is disposed of. */
  async read(names: readonly string[]): Promise<AsyncDisposable> {
    for (const name of names) this.#readers.set(name, (this.#readers.get(name) ?? 0) + 1);
    const release = async () => {
      for (const name of names) {
        const others = (this.#readers.get(name) ?? 1) - 1;
        if (others > 0) this.#readers.set(name, others);
        else this.#readers.delete(name);
        // A mirror that remains is only untidy.
        await this.#loans
          .get(name)
          ?.unmirror()
          .catch(() => {});
      }
    };
    await this.mirror(names).catch(async (error: unknown) => {
      await release();
      throw error;
    });
    return { [Symbol.asyncDispose]: release };
  }

  /** Like `read`, for the volumes of a launch. Rejects with CONFLICT if it could write to a lent one. */
  async mount({ volumes = {}, mountOptions = {} }: Launch): Promise<AsyncDisposable> {
    for (const [target, name] of Object.entries(volumes))
      if (this.#loans.has(name) && !mountOptions[target]?.readOnly)
        throw new MusterError('CONFLICT', `the volume ${name} has the data of a running service`, {
          details: 'mount it with :ro, or stop that service',
        });
    return await this.read(Object.values(volumes));
  }
}

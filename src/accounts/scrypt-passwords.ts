import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { MusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import type { StoredPassword } from './model/roles.ts';
import type { Passwords } from './ports.ts';

/**
 * 32 MiB and about a quarter of a second on a small machine: one of OWASP's equivalent settings (Password
 * Storage Cheat Sheet), with the least memory among them that attackers' GPUs still feel.
 */
const usualCost = { n: 2 ** 15, r: 8, p: 3 } as const;
const saltBytes = 16;
const hashBytes = 32;
/** Checks at once. They run in libuv's threads, which files and names need too. */
const checksAtOnceMax = 2;

/** Stands in where there is no account: its hash is that of no password. */
const nobody = { salt: '00'.repeat(saltBytes), hash: '00'.repeat(hashBytes) };

/** Passwords by scrypt, outside the event loop. */
export class ScryptPasswords implements Passwords {
  readonly #cost: Pick<StoredPassword, 'n' | 'r' | 'p'>;
  readonly #turns = new Turns(checksAtOnceMax);

  /** @param cost of new passwords; those that are stored keep theirs */
  constructor(cost: Pick<StoredPassword, 'n' | 'r' | 'p'> = usualCost) {
    this.#cost = cost;
  }

  async seal(password: string): Promise<StoredPassword> {
    const salt = randomBytes(saltBytes);
    const hash = await this.#derive(password, { ...this.#cost, salt });
    return { ...this.#cost, salt: salt.toString('hex'), hash: hash.toString('hex') };
  }

  async isRight(password: string, stored: StoredPassword | undefined): Promise<boolean> {
    const { n, r, p, salt, hash } = stored ?? { ...this.#cost, ...nobody };
    const derived = await this.#derive(password, { n, r, p, salt: Buffer.from(salt, 'hex') });
    const wanted = Buffer.from(hash, 'hex');
    const isEqual = wanted.length === derived.length && timingSafeEqual(wanted, derived);
    return isEqual && stored !== undefined;
  }

  async #derive(
    password: string,
    { n, r, p, salt }: { n: number; r: number; p: number; salt: Buffer },
  ): Promise<Buffer> {
    return await this.#turns.take(async () => {
      // The same letters may be typed as different code points (RFC 8265, 4.2.2).
      const letters = password.normalize('NFKC');
      const options = { N: n, r, p, maxmem: 256 * r * (n + p + 2) };
      return await new Promise<Buffer>((resolve, reject) => {
        scrypt(letters, salt, hashBytes, options, (error, hash) => {
          if (error) reject(error);
          else resolve(hash);
        });
      });
    });
  }
}

/** Lets only some checks of passwords run at once; the others wait in line, and the line has an end. */
export class Turns {
  readonly #atOnceMax: number;
  #running = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(atOnceMax: number) {
    this.#atOnceMax = atOnceMax;
  }

  /** Rejects with RESOURCE_EXHAUSTED when too many others wait. */
  async take<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#running >= this.#atOnceMax) {
      if (this.#waiting.length >= limits.waitingSigninsMax) throw tooMany();
      // Whoever ends hands its place on, so that nobody comes in between.
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else this.#running += 1;
    try {
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#running -= 1;
      else next();
    }
  }
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many people sign in at this moment', {
    details: `${limits.waitingSigninsMax} wait already`,
    suggestion: 'try again in a few seconds',
  });
}

/** Password hashing with scrypt, and a concurrency limit for password checks. */
import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import type { StoredPassword } from '../../domain/roles.ts';
import { PasswordCheckLimiter } from './password-check-limiter.ts';
import type { Passwords } from './ports.ts';

/**
 * The scrypt cost parameters. One hash takes 32 MiB and about 250 ms on a small machine. Of the
 * equivalent settings in OWASP's Password Storage Cheat Sheet, this is the one with the least
 * memory that still slows down GPU attacks.
 */
const defaultCost = { n: 2 ** 15, r: 8, p: 3 } as const;
const saltBytes = 16;
const hashBytes = 32;
/**
 * Maximum number of concurrent password checks. It is low because the checks run in libuv's thread
 * pool, which file I/O and DNS lookups also need.
 */
const concurrentChecksMax = 2;

/** Dummy hash for unknown accounts. No password matches it. */
const dummyHash = { salt: '00'.repeat(saltBytes), hash: '00'.repeat(hashBytes) };

/** Hashes and verifies passwords with scrypt, off the event loop. */
export class ScryptPasswords implements Passwords {
  readonly #cost: Pick<StoredPassword, 'n' | 'r' | 'p'>;
  readonly #limiter = new PasswordCheckLimiter(concurrentChecksMax);

  /** @param cost Parameters for new hashes. A stored hash is verified with its own parameters. */
  constructor(cost: Pick<StoredPassword, 'n' | 'r' | 'p'> = defaultCost) {
    this.#cost = cost;
  }

  async hashPassword(password: string): Promise<StoredPassword> {
    const salt = randomBytes(saltBytes);
    const hash = await this.#derive(password, { ...this.#cost, salt });
    return { ...this.#cost, salt: salt.toString('hex'), hash: hash.toString('hex') };
  }

  async verifyPassword(password: string, stored: StoredPassword | undefined): Promise<boolean> {
    const { n, r, p, salt, hash } = stored ?? { ...this.#cost, ...dummyHash };
    const derived = await this.#derive(password, { n, r, p, salt: Buffer.from(salt, 'hex') });
    const expected = Buffer.from(hash, 'hex');
    const isEqual = expected.length === derived.length && timingSafeEqual(expected, derived);
    return isEqual && stored !== undefined;
  }

  async #derive(
    password: string,
    { n, r, p, salt }: { n: number; r: number; p: number; salt: Buffer },
  ): Promise<Buffer> {
    return await this.#limiter.take(async () => {
      // Normalise, because the same characters can be entered as different code points (RFC 8265,
      // 4.2.2).
      const normalized = password.normalize('NFKC');
      const options = { N: n, r, p, maxmem: 256 * r * (n + p + 2) };
      return await new Promise<Buffer>((resolve, reject) => {
        scrypt(normalized, salt, hashBytes, options, (error, hash) => {
          if (error) reject(error);
          else resolve(hash);
        });
      });
    });
  }
}

/**
 * Keeps running attempts from redirecting each other's mounts.
 *
 * bubblewrap follows symbolic links and resolves paths after Muster has checked them. An attempt that can
 * write to a parent directory of such a path could replace it in between, so the two cannot run together.
 */
import { overlaps } from '../../domain/nodes/shares.ts';
import { MusterError } from '../../lib/errors.ts';

export interface PathClaim {
  /** Host directories that the attempt can write to. */
  readonly writable: readonly string[];
  /** Host paths that bubblewrap or the engine resolves for the attempt. */
  readonly resolved: readonly string[];
}

export class PathClaims {
  readonly #claims = new Map<string, PathClaim>();

  /** Throws UNSATISFIABLE if the claim conflicts with that of another attempt. */
  add(attempt: string, claim: PathClaim): void {
    for (const [other, theirs] of this.#claims) {
      const path = replaceablePath(claim, theirs) ?? replaceablePath(theirs, claim);
      if (other === attempt || path === undefined) continue;
      throw new MusterError('UNSATISFIABLE', `a mount conflicts with one of attempt ${other}`, {
        details: `one attempt mounts ${path}, or mounts something on it, and the other can write to its parent directory; mount sibling directories instead, or stop that attempt`,
      });
    }
    this.#claims.set(attempt, claim);
  }

  /** Records an attempt that an earlier daemon started. Its mounts are already in place. */
  adopt(attempt: string, writable: readonly string[]): void {
    if (writable.length > 0) this.#claims.set(attempt, { writable, resolved: [] });
  }

  /** The attempts that can write to any part of these paths. */
  writersOf(paths: readonly string[]): readonly string[] {
    return [...this.#claims].flatMap(([attempt, { writable }]) =>
      writable.some((one) => paths.some((path) => overlaps(one, path))) ? attempt : [],
    );
  }

  /** The paths that each attempt can write to. */
  writablePaths(): readonly (readonly [attempt: string, paths: readonly string[]])[] {
    return [...this.#claims].map(([attempt, { writable }]) => [attempt, writable]);
  }

  release(attempt: string): void {
    this.#claims.delete(attempt);
  }
}

function replaceablePath({ resolved }: PathClaim, { writable }: PathClaim): string | undefined {
  return resolved.find((path) => writable.some((directory) => path.startsWith(`${directory}/`)));
}

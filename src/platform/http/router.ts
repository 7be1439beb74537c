import { MusterError } from '../../lib/errors.ts';

/** What a path leads to. */
export interface Found<Route> {
  readonly route: Route;
  readonly params: Readonly<Record<string, string>>;
}

interface Leaf<Route> {
  readonly route: Route;
  /** Of what stands for something in the pattern, in its order. */
  readonly names: readonly string[];
}

/** What may follow on a part of a path. */
interface Branch<Route> {
  readonly named: Map<string, Branch<Route>>;
  any: Branch<Route> | null;
  /** By method: where the path ends here. */
  readonly leaves: Map<string, Leaf<Route>>;
  /** By method: where whatever else follows belongs to it. */
  readonly rests: Map<string, Leaf<Route>>;
}

/** Stands for every method that has no route of its own at a path. */
export const anyMethod = '*';

/** Finds routes by their patterns: `/a/:b/*`. What is written out comes before what stands for something. */
export class Router<Route> {
  readonly #root = newBranch<Route>();
  /** By pattern, those in which nothing stands for something: most requests need no more than this. */
  readonly #plain = new Map<string, Branch<Route>>();
  readonly #partLengthMax: number;

  /** @param partLengthMax the longest that a part may be which stands for something */
  constructor(partLengthMax: number) {
    this.#partLengthMax = partLengthMax;
  }

  /** The last one that is added for a method and pattern counts. */
  add(method: string, pattern: string, route: Route): void {
    const names: string[] = [];
    let branch = this.#root;
    for (const part of pattern.slice(1).split('/')) {
      if (part === '*') {
        branch.rests.set(method, { route, names: [...names, '*'] });
        return;
      }
      if (part.startsWith(':')) {
        names.push(part.slice(1));
        branch.any ??= newBranch();
        branch = branch.any;
      } else {
        const next = branch.named.get(part) ?? newBranch();
        branch.named.set(part, next);
        branch = next;
      }
    }
    branch.leaves.set(method, { route, names });
    if (names.length === 0) this.#plain.set(pattern, branch);
  }

  /** @param path without its query. Throws INVALID_ARGUMENT when it is none; null: it leads nowhere. */
  find(method: string, path: string): Found<Route> | null {
    const plain = this.#plain.get(path)?.leaves.get(method);
    if (plain) return { route: plain.route, params: {} };
    const parts = path.slice(1).split('/');
    if (path.includes('%')) for (const [at, part] of parts.entries()) parts[at] = decoded(part);
    const values: string[] = [];
    const leaf = this.#follow(this.#root, method, parts, 0, values);
    if (leaf === null) return null;
    const params: Record<string, string> = {};
    for (const [at, name] of leaf.names.entries()) params[name] = values[at] ?? '';
    return { route: leaf.route, params };
  }

  /** Leaves in `values` what stands for something. */
  #follow(
    branch: Branch<Route>,
    method: string,
    parts: readonly string[],
    at: number,
    values: string[],
  ): Leaf<Route> | null {
    const part = parts[at];
    if (part === undefined)
      return branch.leaves.get(method) ?? branch.leaves.get(anyMethod) ?? null;
    const named = branch.named.get(part);
    const found = named && this.#follow(named, method, parts, at + 1, values);
    if (found) return found;
    if (branch.any !== null) {
      const kept = values.length;
      values.push(part);
      const other = this.#follow(branch.any, method, parts, at + 1, values);
      if (other !== null) {
        if (part.length > this.#partLengthMax) throw tooLong();
        return other;
      }
      values.length = kept;
    }
    const rest = branch.rests.get(method) ?? branch.rests.get(anyMethod);
    if (rest === undefined) return null;
    values.push(parts.slice(at).join('/'));
    return rest;
  }
}

function newBranch<Route>(): Branch<Route> {
  return { named: new Map(), any: null, leaves: new Map(), rests: new Map() };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw new MusterError('INVALID_ARGUMENT', 'the path of the URL is not valid', {
      suggestion: 'encode special characters with %',
    });
  }
}

function tooLong(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a part of the URL is too long');
}

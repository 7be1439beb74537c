/**
 * A model of docs/guides/application-backups.md and the rules in src/apps/backups/README.md, and the
 * histories in which a system is compared with it. The model is a map of paths to contents, and imports
 * nothing from the product.
 *
 * A path is `PART/FILE`. The parts that begin with `./` are in the project's directory, those that begin with
 * `../` are libraries beside it, and `db` is a volume. Several end in the same name on purpose.
 */
import assert from 'node:assert/strict';
import * as fc from './properties.ts';

export const parts = ['db', './data', './postgres/data', './photos', '../app', '../data'] as const;
export type Part = (typeof parts)[number];
const files = ['rows', 'x.tmp', 'cache/a', 'media/b', 'media/y.tmp', 'media/cache/c'] as const;
/** The only file that makes its part large enough to be watched. */
export const film = './photos/film';
export const filmBytes = 10 << 20;
export const mountPointOf = (part: Part) => `/mount${parts.indexOf(part)}`;
export const partOf = (path: string): Part =>
  parts.find((it) => path.startsWith(`${it}/`)) ?? assert.fail(`${path} is in no part`);

export type Files = ReadonlyMap<string, string>;

export interface Release {
  readonly version: string;
  readonly mounted: readonly Part[];
}

export interface RestoreOptions {
  readonly skip_live?: boolean;
  readonly paths?: readonly string[];
  readonly include?: readonly string[];
}

/** `choices` has the fields of each answer to a question. */
export type RestoreOutcome = 'restored' | 'refused' | { readonly choices: readonly object[] };

/** The system under test. */
export interface BackupSystem {
  /** Writes or deletes a file. */
  write(path: string, content: string | undefined): Promise<void>;
  deploy(release: Release): Promise<void>;
  /** Changes the version without the Compose file. */
  update(version: string): Promise<void>;
  /** Returns from the release that was just deployed. */
  rollBack(to: Release): Promise<void>;
  /** Saves settings that keep only the newest snapshot. */
  configure(words: { readonly exclude: string[]; readonly live: string[] }): Promise<void>;
  /** Returns the state afterwards. */
  backUp(acceptsLoss: boolean): Promise<string>;
  lose(what: 'repository' | 'snapshots'): Promise<void>;
  /** Leaves the repository room for only so many snapshots. */
  limit?(snapshotsMax: number): Promise<void>;
  restore(options: RestoreOptions): Promise<RestoreOutcome>;
  undo?(): Promise<void>;
  observe(): Promise<{ readonly files: Files; readonly release: Release }>;
}

const index = fc.nat(99);
const kind = <Kind extends string>(name: Kind) => fc.constant(name);
const optionalPart = fc.constantFrom(...parts.slice(1));

const word = fc.record({
  field: fc.constantFrom('exclude', 'live', 'live'),
  part: index,
  subpath: fc.constantFrom('', 'media', 'cache', 'media/cache'),
  isMountPoint: fc.boolean(),
});

const step = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      kind: kind('write'),
      deletes: fc.boolean(),
      stride: fc.integer({ min: 1, max: 5 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: kind('edit'), toggled: optionalPart }) },
  fc.record({ kind: kind('update') }),
  fc.record({ kind: kind('roll back'), toggled: fc.option(optionalPart) }),
  {
    weight: 4,
    arbitrary: fc.record({
      kind: kind('back up'),
      acceptsLoss: fc.constantFrom(false, false, true),
    }),
  },
  fc.record({ kind: kind('lose the disk') }),
  fc.record({ kind: kind('return the disk') }),
  fc.record({ kind: kind('empty'), part: fc.constantFrom(...parts) }),
  fc.record({ kind: kind('fill the repository') }),
  fc.record({ kind: kind('lose'), what: fc.constantFrom('repository', 'snapshots') }),
  {
    weight: 4,
    arbitrary: fc.record({
      kind: kind('restore'),
      skipsLive: fc.boolean(),
      includesLibraries: fc.constantFrom(false, false, true),
      file: fc.option(index, { freq: 2 }),
      answer: fc.nat(1),
      isUndone: fc.boolean(),
    }),
  },
);

export const histories = fc.record({
  mounted: fc.subarray(parts.slice(1), { minLength: 1 }),
  words: fc.array(word, { maxLength: 4 }),
  excludesTmp: fc.boolean(),
  steps: fc.array(step, { minLength: 6, maxLength: 14, size: 'max' }),
});
export type History = typeof histories extends fc.Arbitrary<infer Value> ? Value : never;
type Step<Kind> = Extract<History['steps'][number], { kind: Kind }>;

interface Snapshot {
  readonly files: Files;
  readonly release: Release;
  readonly parts: readonly Part[];
  readonly isShrunk: boolean;
}

const isIn = (path: string, top: string) => path === top || path.startsWith(`${top}/`);
const allPaths = [film, ...parts.flatMap((part) => files.map((file) => `${part}/${file}`))];

class Model {
  files = new Map<string, string>();
  release: Release;
  /** The paths that the words of the settings meant. */
  readonly meant = { exclude: new Array<string>(), live: new Array<string>() };
  snapshots: Snapshot[] = [];
  snapshotsMax = Infinity;
  /** What the accepted backups had of each part. */
  accepted = new Map<Part, { readonly hadFilm: boolean; readonly hasBeenEmpty: boolean }>();
  /** The losses that have happened, and that the owner has not accepted. */
  readonly lost = new Set<'repository' | 'newest snapshot'>();
  /** The losses that the owner has been shown. An acceptance covers only these. */
  readonly shown = new Set<'repository' | 'newest snapshot' | 'older snapshot'>();
  /** Likewise, the parts that were shown as shrunk, and whether each was empty. */
  readonly shrunk = new Map<Part, boolean>();
  readonly #history: History;
  readonly #system: BackupSystem;
  #count = 0;

  constructor(history: History, system: BackupSystem) {
    this.#history = history;
    this.#system = system;
    this.release = { version: 'v0', mounted: ['db', ...history.mounted] };
  }

  async begin(): Promise<void> {
    const { words: chosen, excludesTmp } = this.#history;
    const { mounted } = this.release;
    await this.#system.deploy(this.release);
    for (const path of allPaths) await this.#write(path, 'first');
    const words = { exclude: excludesTmp ? ['*.tmp'] : [], live: new Array<string>() };
    for (const { field, part: at, subpath, isMountPoint } of chosen) {
      const part = mounted[at % mounted.length] ?? 'db';
      const tail = subpath && `/${subpath}`;
      words[field].push((isMountPoint ? mountPointOf(part) : part) + tail);
      this.meant[field].push(part + tail);
    }
    await this.#system.configure(words);
    await this.#backUp(false);
  }

  async take(next: History['steps'][number]): Promise<void> {
    const system = this.#system;
    const version = `v${++this.#count}`;
    const toggle = (part: Part | null) =>
      parts.filter((it) => this.release.mounted.includes(it) !== (it === part));
    switch (next.kind) {
      case 'write':
        for (const [at, path] of allPaths.entries())
          if (path !== film && (at + this.#count) % next.stride === 0)
            await this.#write(path, next.deletes ? undefined : version);
        return;
      case 'edit':
        this.release = { version, mounted: toggle(next.toggled) };
        return await system.deploy(this.release);
      case 'update':
        this.release = { ...this.release, version };
        return await system.update(version);
      case 'roll back':
        await system.deploy({ version, mounted: toggle(next.toggled) });
        return await system.rollBack(this.release);
      case 'back up':
        return await this.#backUp(next.acceptsLoss);
      case 'lose the disk':
        return await this.#empty('./photos');
      case 'empty':
        return await this.#empty(next.part);
      case 'return the disk':
        return await this.#write(film, version);
      case 'lose':
        if (this.lost.has('repository')) return;
        this.lost.add(next.what === 'repository' ? next.what : 'newest snapshot');
        this.snapshots = [];
        return await system.lose(next.what);
      case 'fill the repository':
        if (system.limit) this.snapshotsMax = 2;
        return await system.limit?.(this.snapshotsMax);
      case 'restore':
        return await this.#restore(next);
    }
  }

  async compare(): Promise<void> {
    const seen = await this.#system.observe();
    assert.deepEqual(seen.release, this.release);
    assert.deepEqual(Object.fromEntries(seen.files), Object.fromEntries(this.files));
  }

  #set(path: string, content: string | undefined): void {
    if (content === undefined) this.files.delete(path);
    else this.files.set(path, content);
  }

  async #write(path: string, content: string | undefined): Promise<void> {
    this.#set(path, content);
    await this.#system.write(path, content);
  }

  async #empty(part: Part): Promise<void> {
    for (const path of allPaths) if (isIn(path, part)) await this.#write(path, undefined);
  }

  #isMeant(field: 'exclude' | 'live', path: string): boolean {
    const isTemporary = field === 'exclude' && this.#history.excludesTmp && path.endsWith('.tmp');
    return isTemporary || this.meant[field].some((top) => isIn(path, top));
  }

  /** Shows what a listing of the repository reveals. Only one lost snapshot is shown at a time. */
  #list(): void {
    const { lost, shown } = this;
    if (lost.has('repository')) shown.add('repository');
    else if (lost.has('newest snapshot') && !shown.has('older snapshot'))
      shown.add('newest snapshot');
  }

  #accept(): void {
    const { lost, shown } = this;
    if (shown.has('repository') || shown.has('newest snapshot')) lost.clear();
    for (const [part, isEmpty] of this.shrunk) {
      const hasBeenEmpty = isEmpty || this.accepted.get(part)?.hasBeenEmpty === true;
      this.accepted.set(part, { hadFilm: false, hasBeenEmpty });
    }
    shown.clear();
    this.shrunk.clear();
  }

  #measure(saved: readonly Part[]): void {
    const earlier = this.accepted;
    this.accepted = new Map();
    this.shrunk.clear();
    for (const part of saved) {
      const own = [...this.files.keys()].filter((path) => isIn(path, part));
      const isEmpty = own.every((path) => this.#isMeant('exclude', path));
      const hasFilm = own.includes(film);
      const known = earlier.get(part);
      if (known && ((known.hadFilm && !hasFilm) || (isEmpty && !known.hasBeenEmpty))) {
        this.shrunk.set(part, isEmpty);
        this.accepted.set(part, known);
      } else
        this.accepted.set(part, {
          hadFilm: hasFilm,
          hasBeenEmpty: isEmpty || known?.hasBeenEmpty === true,
        });
    }
  }

  async #backUp(acceptsLoss: boolean): Promise<void> {
    const { lost, shown } = this;
    const state = await this.#system.backUp(acceptsLoss);
    if (acceptsLoss && lost.has('repository') === shown.has('repository')) this.#accept();
    this.#list();
    if (shown.size + this.shrunk.size === 0) this.snapshots = this.snapshots.slice(-1);
    if (lost.has('repository') || this.snapshots.length >= this.snapshotsMax)
      return assert.equal(state, 'failed');
    lost.clear();
    if (shown.delete('newest snapshot')) shown.add('older snapshot');
    const saved = this.release.mounted.filter((part) => !this.#isMeant('exclude', part));
    this.#measure(saved);
    const isShrunk = this.shrunk.size > 0;
    const isOk = shown.size === 0 && !isShrunk;
    const snapshot = { files: new Map(this.files), release: this.release, parts: saved, isShrunk };
    this.snapshots = [...(isOk ? [] : this.snapshots), snapshot];
    assert.equal(state, isOk ? 'ok' : 'degraded');
  }

  /** Expects a question with so many answers, and returns the fields of one. */
  async #answer(options: RestoreOptions, count: number, at: number): Promise<object> {
    const outcome = await this.#system.restore(options);
    assert.ok(
      typeof outcome === 'object',
      `the restore has guessed, and was ${JSON.stringify(outcome)}`,
    );
    assert.equal(outcome.choices.length, count);
    return outcome.choices[at % count] ?? {};
  }

  async #restore(request: Step<'restore'>): Promise<void> {
    const { skipsLive, includesLibraries, file, answer } = request;
    let options: RestoreOptions = skipsLive ? { skip_live: true } : {};
    const newest = this.snapshots.at(-1);
    this.#list();
    if (newest === undefined) return assert.equal(await this.#system.restore(options), 'refused');
    let snapshot = newest;
    if (newest.isShrunk) {
      const offered = [this.snapshots.findLast((it) => !it.isShrunk) ?? [], newest].flat();
      options = { ...options, ...(await this.#answer(options, offered.length, answer)) };
      snapshot = offered[answer % offered.length] ?? newest;
    }
    const saved = allPaths.filter(
      (path) => snapshot.parts.includes(partOf(path)) && !this.#isMeant('exclude', path),
    );
    const nameable = saved.filter(
      (path) => snapshot.files.has(path) && this.release.mounted.includes(partOf(path)),
    );
    const only = file === null ? undefined : nameable[file % nameable.length];
    const hasFiles = (part: Part) => this.files.keys().some((path) => isIn(path, part));
    let kept = snapshot.parts.filter((part) => part.startsWith('../') && hasFiles(part));
    const undecided = kept.filter((part) => !this.#isMeant('live', part));
    if (only !== undefined || includesLibraries) {
      options = { ...options, ...(only ? { paths: [only] } : { include: kept }) };
      kept = [];
    } else if (undecided.length > 0) {
      options = { ...options, ...(await this.#answer(options, 2, answer)) };
      if (answer === 0) kept = kept.filter((part) => !undecided.includes(part));
    }
    const stays = (path: string, part: Part) =>
      kept.includes(part) || (skipsLive && hasFiles(part) && this.#isMeant('live', path));
    const replaced = (only ? [only] : saved).filter((path) => !stays(path, partOf(path)));
    const isUseless = saved.length > 0 && replaced.length === 0;
    assert.equal(await this.#system.restore(options), isUseless ? 'refused' : 'restored');
    if (isUseless) return;

    // An undo returns only what was set aside, to the paths that the earlier version mounted.
    const isSetAside = (path: string) => {
      const part = partOf(path);
      const hadFiles = only ? this.files.has(path) : part === 'db' || hasFiles(part);
      return hadFiles && this.release.mounted.includes(part);
    };
    const earlier = replaced
      .filter(isSetAside)
      .map((path) => [path, this.files.get(path)] as const);
    const { release } = this;
    for (const path of replaced) this.#set(path, snapshot.files.get(path));
    if (only === undefined) this.release = snapshot.release;
    if (!request.isUndone || earlier.length === 0 || !this.#system.undo) return;
    await this.compare();
    await this.#system.undo();
    for (const [path, content] of earlier) this.#set(path, content);
    this.release = release;
  }
}

/** Rejects at the first step after which the system differs from the model. */
export async function checkHistory(history: History, system: BackupSystem): Promise<void> {
  const model = new Model(history, system);
  await model.begin();
  for (const [at, next] of history.steps.entries()) {
    try {
      await model.take(next);
      await model.compare();
    } catch (cause) {
      const steps = history.steps.slice(0, at + 1);
      throw new Error(`${String(cause)}\nafter ${JSON.stringify({ ...history, steps })}`, {
        cause,
      });
    }
  }
}

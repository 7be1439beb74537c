/** Compares the planners of backups and restores with a model of the guide, in generated histories. */
import { test } from 'node:test';
import {
  type BackupSystem,
  checkHistory,
  type Files,
  film,
  filmBytes,
  histories,
  mountPointOf,
  type Part,
  partOf,
  type Release,
} from '../../../../tests/support/backup-model.ts';
import * as fc from '../../../../tests/support/properties.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { regexOf } from '../../../execution/volumes/model/patterns.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import { ownDataOf, partsOf } from '../../volumes/model/application.ts';
import { partNamesIn } from '../../volumes/model/part-names.ts';
import type { BackupSet, Manifest } from './backup-format.ts';
import {
  type History,
  hasLoss,
  shrunkPartsOf,
  withAcceptance,
  withListing,
  withSizes,
} from './history.ts';
import { latestSet, namedBy, withScopes } from './restore-choices.ts';
import { namesIn } from './restore-plan.ts';
import type { RestoreFields } from './restore-text.ts';
import { expiredSets, retentionOf } from './retention.ts';
import { resolveWords, type SelectionSettings, selectionOf } from './selection.ts';

const sourceOf = (part: Part) =>
  part === 'db' ? 'shop_db' : part.replace(/^\.\./, '/srv').replace(/^\./, '/srv/shop');
const inPart = (path: string) => path.slice(partOf(path).length + 1);
const isMatched = (patterns: readonly string[], path: string) =>
  new RegExp(`^${regexOf(patterns).replaceAll('\\\\', '\\')}(/|$)`).test(`/${inPart(path)}`);
const retention = retentionOf({ keep_last: 1, keep_daily: 0, keep_weekly: 0, keep_monthly: 0 });

interface StoredSet extends BackupSet {
  readonly content: Manifest;
  readonly files: Files;
  readonly release: Release;
}

/** Carries out the decisions of the planners in memory. */
function plannedSystem(): BackupSystem {
  const files = new Map<string, string>();
  let release: Release = { version: '', mounted: [] };
  let settings: SelectionSettings = { exclude: [], live: [], include: [] };
  let history: History = {};
  let sets: StoredSet[] | undefined = [];
  let count = 0;
  let setsMax = Infinity;

  function present() {
    const mounts = release.mounted
      .filter((part) => part !== 'db')
      .map((part) => ({ source: sourceOf(part), target: mountPointOf(part), writable: true }));
    const spec = { mounts, volumes: { shop_db: mountPointOf('db') } };
    // The planners read no other field.
    const service = {
      name: 'app',
      project: { name: 'shop' },
      replicas: 1,
      spec,
    } as unknown as ServiceRecord;
    const application = ownDataOf({ kind: 'project', name: 'shop' }, [service]);
    const names = partNamesIn(application, [{ name: 'shop', deployedFrom: '/srv/shop' }]);
    return { application, names };
  }
  const pathsIn = (source: string, all: Files) =>
    [...all.keys()].filter((path) => sourceOf(partOf(path)) === source);

  function prune(): void {
    const expired = hasLoss(history) ? [] : expiredSets(sets ?? [], retention);
    sets = sets?.filter((it) => !expired.includes(it));
  }

  function backUp(acceptsLoss: boolean): string {
    if (sets === undefined && !(acceptsLoss && history.isMissing)) {
      history = { ...history, isMissing: true };
      return 'failed';
    }
    history = (acceptsLoss ? withAcceptance : withListing)(history, sets ?? []);
    prune();
    if ((sets?.length ?? 0) >= setsMax) return 'failed';
    const { application, names } = present();
    const { data, liveIn, excludedIn } = selectionOf(application, names, settings);
    const saved = new Map<string, string>();
    const parts = partsOf(data).map((source) => {
      const excluded = excludedIn(source);
      const paths = pathsIn(source, files).filter((path) => !isMatched(excluded, path));
      for (const path of paths) saved.set(path, files.get(path) ?? '');
      const bytes = paths.includes(film) ? filmBytes : paths.length;
      return {
        name: source,
        source,
        aliases: [],
        bytes,
        excluded,
        live: liveIn(source),
        isEmpty: bytes === 0,
      };
    });
    history = withSizes(history, parts);
    const id = String(++count);
    const set = {
      id,
      data: id,
      manifest: id,
      atMs: count,
      name: 'shop',
      owner: '',
      before: null,
      live: [],
      bytes: 0,
      isShrunk: shrunkPartsOf(history).length > 0,
      // The planners read no other field.
      content: { kind: 'project', directories: names.directories, parts } as unknown as Manifest,
      files: saved,
      release,
    };
    sets = [...(sets ?? []), set];
    history = { ...history, newest: id };
    prune();
    return hasLoss(history) ? 'degraded' : 'ok';
  }

  function restore(request: RestoreFields): boolean {
    history = sets ? withListing(history, sets) : { ...history, isMissing: true };
    const id = request.snapshot ?? latestSet(request, sets ?? [])?.id;
    const set = sets?.find((it) => it.id === id);
    if (set === undefined) return false;
    const named = namedBy(request, set.content, namesIn(set.content, 'shop', []));
    const candidates = named.wanted.map((saved) => ({
      saved,
      isEmpty: pathsIn(saved.source, files).length === 0,
      isWritten: true,
    }));
    const scoped = withScopes(request, set.content, named, candidates);
    for (const { saved, subpaths, skipped } of scoped) {
      const isReplaced = (path: string) =>
        subpaths.some((it) => it === '' || isInside(inPart(path), it)) &&
        !isMatched([...saved.excluded, ...skipped], path);
      for (const path of pathsIn(saved.source, files).filter(isReplaced)) files.delete(path);
      for (const path of pathsIn(saved.source, set.files).filter(isReplaced))
        files.set(path, set.files.get(path) ?? '');
    }
    if (!request.paths) release = set.release;
    return true;
  }

  return {
    write: async (path, content) => void (content ? files.set(path, content) : files.delete(path)),
    deploy: async (next) => void (release = next),
    update: async (version) => void (release = { ...release, version }),
    rollBack: async (to) => void (release = to),
    configure: async (words) =>
      void (settings = resolveWords({ ...words, include: [] }, present().names)),
    backUp: async (acceptsLoss) => backUp(acceptsLoss),
    lose: async (what) => void (sets = what === 'snapshots' ? [] : undefined),
    limit: async (max) => void (setsMax = max),
    async restore(options) {
      try {
        return restore({ id: 'shop', ...options }) ? 'restored' : 'refused';
      } catch (error) {
        if (!(error instanceof MusterError) || error.code !== 'CONFLICT') throw error;
        const choices = error.reason?.choices?.map(({ fields }) => fields);
        return choices ? { choices } : 'refused';
      }
    },
    observe: async () => ({ files, release }),
  };
}

test('the planners save, judge and restore what the guide says', () =>
  fc.assert(
    fc.property(histories, (history) => checkHistory(history, plannedSystem())),
    { numRuns: 1000 },
  ));

/**
 * Tells apart the repositories that take turns at one location, such as two USB disks at one mount point.
 *
 * A repository is recognised by its recorded snapshots. restic's repository id would not distinguish a
 * disk from its clone. The first listing of another repository therefore reports a loss, and accepting that
 * loss remembers the absent repository, in case it returns.
 */
import { serviceLimits } from '../../services/limits.ts';
import { type ResticSnapshots, recordedSets } from './backup-format.ts';
import { acceptedSizes, type History, withAcceptance, withListing } from './history.ts';

interface RepositoryFacts {
  /**
   * The restic snapshots of the checked backups, oldest first. The retention counts and deletes only these,
   * because others may be forged, or belong to a longer history that earlier settings kept.
   */
  readonly recorded?: readonly string[] | undefined;
  /** A restore or a check has met damage, and no check has since read all data. */
  readonly isDamaged?: boolean | undefined;
  /** The last check that read a part of the data, and the number of that part. */
  readonly dataCheck?: { readonly at: number; readonly subset: number } | undefined;
}

type KnownRepository = RepositoryFacts & Pick<History, 'newest' | 'lost'>;

/** What the settings know about their location. The facts are those of the repository that was seen last. */
export interface Rotation extends RepositoryFacts {
  readonly history?: History;
  /** The most recently seen comes first. */
  readonly absentRepositories?: readonly KnownRepository[];
}

const presentOf = ({ recorded, isDamaged, dataCheck, history }: Rotation): KnownRepository => ({
  recorded,
  isDamaged,
  dataCheck,
  newest: history?.newest,
  lost: history?.lost,
});

const bounded = (all: readonly KnownRepository[]) =>
  all.filter(({ newest }) => newest).slice(0, serviceLimits.rotatedRepositoriesMax);

/** Returns the changes after which the facts are those of the listed repository, if it is an absent one. */
export function switchTo(known: Rotation, snapshots: ResticSnapshots): Rotation | undefined {
  const present = presentOf(known);
  const all = [present, ...(known.absentRepositories ?? [])];
  const setsIn = ({ recorded }: KnownRepository) => recordedSets(snapshots, recorded);
  const found =
    all.find((it) => setsIn(it).some(({ id }) => id === it.newest)) ??
    all.find((it) => setsIn(it).length > 0);
  if (found === undefined || found === present) return undefined;
  const { recorded, isDamaged, dataCheck, newest, lost } = found;
  return {
    recorded,
    isDamaged,
    dataCheck,
    history: { ...known.history, newest, lost },
    absentRepositories: bounded(all.filter((it) => it !== found)),
  };
}

/**
 * Returns the changes that follow from a listing.
 * @param acceptsLoss The owner has accepted the losses that `known` reports.
 */
export function afterListing(
  known: Rotation,
  snapshots: ResticSnapshots,
  acceptsLoss = false,
): Rotation & { readonly history: History } {
  const switched = switchTo(known, snapshots);
  const { recorded, history: earlier = {}, absentRepositories = [] } = switched ?? known;
  const sets = recordedSets(snapshots, recorded);
  if (switched || !acceptsLoss) {
    const sizes = acceptsLoss ? acceptedSizes(earlier.sizes) : earlier.sizes;
    return { ...switched, history: withListing({ ...earlier, sizes }, sets) };
  }
  const history = withAcceptance(earlier, sets);
  const gone = [...new Set([earlier.lost, earlier.newest])]
    .filter((id) => id !== history.newest && !sets.some((it) => it.id === id))
    .map((newest) => ({ ...presentOf(known), newest, lost: undefined }));
  return { history, absentRepositories: bounded([...gone, ...absentRepositories]) };
}

/** The recorded snapshots of all repositories. */
export const allRecorded = ({ recorded = [], absentRepositories = [] }: Rotation): string[] => [
  ...recorded,
  ...absentRepositories.flatMap((it) => it.recorded ?? []),
];

/** The users and groups of an image, and the choice of the user that a container runs as. */
import { MusterError } from '../../../lib/errors.ts';
import { Type, type Wire } from '../../../lib/schema.ts';

/** The highest uid and gid in a container's user namespace. */
export const containerIdMax = 65_535;

const Id = Type.Integer({ minimum: 0, maximum: 2 ** 32 - 2 });
const Text = Type.String({ maxLength: 4096 });
const entriesMax = 10_000;

/** The content of an image's /etc/passwd and /etc/group. */
export const ImageAccounts = Type.Object({
  users: Type.Array(Type.Object({ name: Text, uid: Id, gid: Id, home: Text }), {
    maxItems: entriesMax,
  }),
  groups: Type.Array(Type.Object({ name: Text, gid: Id, members: Type.Array(Text) }), {
    maxItems: entriesMax,
  }),
});
export type ImageAccounts = Wire<typeof ImageAccounts>;

const isId = (text: string | undefined) => /^\d{1,9}$/.test(text ?? '');

/** Skips malformed lines, as the C library does. */
export function parseAccounts(passwd: string, group: string): ImageAccounts {
  const rows = (text: string) =>
    text
      .split('\n', entriesMax)
      .map((line) => line.split(':'))
      .filter(([, , id]) => isId(id));
  return {
    users: rows(passwd)
      .filter(([, , , gid]) => isId(gid))
      .map(([name = '', , uid, gid, , home = '']) => ({
        name,
        uid: Number(uid),
        gid: Number(gid),
        home,
      })),
    groups: rows(group).map(([name = '', , gid, members = '']) => ({
      name,
      gid: Number(gid),
      members: members.split(',').filter(Boolean),
    })),
  };
}

export interface ContainerUser {
  readonly uid: number;
  readonly gid: number;
  readonly additionalGids: readonly number[];
  readonly home: string;
}

/**
 * Resolves `USER` or `USER:GROUP` as Docker does. An empty user is root, and a user has its groups
 * from /etc/group unless a group is given.
 *
 * @throws INVALID_ARGUMENT if a name does not exist in the image
 */
export function resolveUser(
  { users, groups }: ImageAccounts,
  requested: string,
  addedGroups: readonly string[] = [],
): ContainerUser {
  const [name = '', group = ''] = requested.split(':');
  const wanted = name === '' ? '0' : name;
  const user = users.find((each) => (isId(wanted) ? each.uid === +wanted : each.name === wanted));
  const uid = isId(wanted) ? Number(wanted) : (user?.uid ?? missing('user', wanted));
  const gidOf = (text: string) =>
    isId(text)
      ? Number(text)
      : (groups.find((each) => each.name === text)?.gid ?? missing('group', text));
  const gid = group === '' ? (user?.gid ?? 0) : gidOf(group);
  const memberships =
    user && group === '' ? groups.filter(({ members }) => members.includes(user.name)) : [];
  const gids = [gid, ...memberships.map((each) => each.gid), ...addedGroups.map(gidOf)];
  return { uid, gid, additionalGids: [...new Set(gids)], home: user?.home || '/' };
}

function missing(kind: 'user' | 'group', name: string): never {
  const message = `the image has no ${kind} ${JSON.stringify(name.slice(0, 80))}`;
  throw new MusterError('INVALID_ARGUMENT', message, {
    suggestion: `use a numeric id, or a ${kind} that exists in the image`,
  });
}

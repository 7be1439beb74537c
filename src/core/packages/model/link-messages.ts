/** The control link messages with which the nodes of one platform agree on versions. See ../README.md. */

import { apiRoles } from '../../../domain/roles.ts';
import { Sha256 } from '../../../domain/tasks/spec.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import {
  AttemptRef,
  defineMessages,
  Id,
  text,
} from '../../../platform/link/model/define-messages.ts';
import { Installation } from './installation.ts';
import { pinPattern } from './installer-output.ts';

const entriesMax = 4000;
export const installedEntriesMax = 2000;
const Platform = Type.String({ pattern: '^[\\w-]{1,32}$' });
const CondaLock = Type.Array(Type.String({ maxLength: 1024, pattern: '^\\S+$' }), {
  maxItems: entriesMax,
});

/** The versions that have been chosen for one installation on one platform. */
export const PackageLock = Type.Object(
  optional({
    /** See `lockLineOf`. */
    conda: CondaLock,
    /** `NAME==VERSION` for each Python package. */
    pip: Type.Array(Type.String({ pattern: pinPattern }), { maxItems: entriesMax }),
  }),
);
export type PackageLock = Static<typeof PackageLock>;

/** All packages of one environment. See installed-versions.ts. */
const InstalledList = Type.Object({
  sha256: Sha256,
  versions: Type.Array(text(200), { maxItems: installedEntriesMax }),
});
export type InstalledList = Static<typeof InstalledList>;

/** Neither field is present while the solver is running. */
const SolverResult = optional({
  conda: CondaLock,
  /** The solver's explanation of why no versions satisfy the request. */
  conflict: text(8192),
});
export type SolverResult = { readonly conda?: string[]; readonly conflict?: string };

/** The messages by type. */
export const packageMessages = defineMessages({
  /**
   * Requests the lock for an attempt's packages. The node repeats it with the `key` of the response while
   * that is pending, even after the attempt has ended. Without a conda lock, the node must solve for itself.
   */
  package_lock_request: {
    data: {
      ...AttemptRef,
      platform: Platform,
      needs_conda: Type.Boolean(),
      key: Type.Optional(Id),
    },
    response: Type.Object({
      key: Id,
      lock: PackageLock,
      is_pending: Type.Boolean(),
      conflict: SolverResult.conflict,
    }),
  },

  /** Offers the versions that the node has chosen. The response has those that it must use. */
  package_lock_offer: {
    data: {
      key: Id,
      lock: PackageLock,
      ...optional({
        installed: InstalledList,
        /** The parts of the lock that could not be installed. */
        replaces: PackageLock,
      }),
    },
    response: PackageLock,
  },

  /** Starts the solver unless it is running. The controller repeats the request until it has a result. */
  package_solve_request: {
    data: {
      installation: Installation,
      platform: Platform,
      account: text(512),
      role: Type.Enum(apiRoles),
    },
    response: Type.Object(SolverResult),
  },
});

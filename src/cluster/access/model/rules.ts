/** The access table: for each action, the principals that may perform it on a resource. */
import type { Owned } from '../../../lib/principals.ts';
import * as is from './conditions.ts';
import { allows, anyOf, type Condition, type Rule } from './decide.ts';

const entrust = anyOf<Owned>(is.sameName, is.ownerIsAdmin, is.ownerIsGone);

const trustsOwner: Condition<Owned> = (principal, resource, owners) =>
  allows(entrust, principal, resource, owners);

const trustsWorkOwner: Condition<is.ForWork> = (principal, { work }, owners) =>
  work === undefined || trustsOwner(principal, work, owners);

const table = {
  /**
   * Read the logs, outputs and spec of a task, job array, schedule or service. Everyone else receives a
   * summary. A grant on a service also covers its replicas.
   */
  'work.read': anyOf<is.Shareable>(is.owner, is.admin, is.granted, [is.colleague, is.shared]),
  /** Cancel, delete or retry a task, read its files on a node, or connect to it. */
  'task.manage': anyOf<Owned>(is.owner, is.admin),
  /** Read the values in a spec that may be confidential, such as environment variables. */
  'task.readSpec': anyOf<Owned>(is.owner, is.admin),
  /** Prefer an active task of any owner to an own finished one, when cancelling by name. */
  'task.findAny': anyOf<undefined>(is.admin),
  /** A receipt lists the hashes of the inputs, and a hash is enough to read a file. */
  'receipt.read': anyOf<Owned>(is.owner, is.admin),
  'checkpoint.resume': anyOf<Owned>(is.owner, is.admin),
  'array.manage': anyOf<Owned>(is.owner, is.admin),
  'schedule.manage': anyOf<Owned>(is.owner, is.admin),
  /** Start a run now. It runs the owner's spec, which a grantee cannot change. */
  'schedule.start': anyOf<is.Grantable>(is.owner, is.admin, is.granted),
  'upload.exceedQuota': anyOf<undefined>(is.admin),
  /** Use a stored file as an input without having uploaded it. */
  'upload.useAny': anyOf<undefined>(is.admin),

  'service.manage': anyOf<Owned>(is.owner, is.admin),
  /** Start, stop, restart or scale. A grantee may not change the spec, which would run as the owner. */
  'service.operate': anyOf<is.Grantable>(is.owner, is.admin, is.granted),
  'service.readSpec': anyOf<Owned>(is.owner, is.admin),
  'service.readAllVisits': anyOf<undefined>(is.admin),
  'service.publishPrivilegedPort': anyOf<undefined>(is.admin),
  'service.claimDomain': anyOf<undefined>(is.admin),
  /** A grantee who starts another account's service has the rights of that service's owner. */
  'service.link': anyOf<is.Use>(
    is.owner,
    is.admin,
    is.granted,
    [is.workOfOther, is.ownedByWorkOwner],
    [is.workOfOther, is.workOfAdmin],
  ),
  /**
   * Create a service with a name that this work links to, and so receive its connections. Work of an
   * earlier holder of the principal's name does not belong to the same person.
   */
  'service.claimName': anyOf<Owned>(is.owner, [is.admin, trustsOwner]),

  'project.manage': anyOf<Owned>(is.owner, is.admin),
  /** Have work in a project's network beside this member. A network has one owner, and all admins are one. */
  'project.join': anyOf<Owned>(is.owner, [is.admin, is.ownerIsAdmin]),

  /** Replace or remove a secret, or use it for a backup repository. */
  'secret.manage': anyOf<Owned>(is.owner, is.admin),
  'secret.use': anyOf<is.Grantable>(is.owner, is.admin, is.granted),
  'volume.mount': anyOf<is.Grantable>(is.owner, is.admin, is.granted),
  /** Store a service's data in a volume, whose owner could mount it and read it. */
  'volume.storeServiceData': anyOf<is.Use>(
    is.granted,
    is.alreadyUsed,
    is.ownedByWorkOwner,
    trustsOwner,
  ),
  /** Remove, export, replace, move or back up a volume. */
  'volume.manage': anyOf<Owned>(is.owner, is.admin),
  /** Mount a directory that a node shares, or keep a backup repository in it. */
  'share.mount': anyOf<is.Shareable>(is.owner, is.admin, is.granted, [is.colleague, is.shared]),
  'cache.remove': anyOf<Owned>(is.owner, is.admin),
  'backup.manage': anyOf<Owned>(is.owner, is.admin),
  /** restic connects to an S3, REST or SFTP server from the host network. */
  'backup.useServer': anyOf<undefined>(is.admin, is.permittedHostNetwork),

  'grant.offer': anyOf<Owned>(is.owner, is.admin),
  'grant.revoke': anyOf<is.GrantFacts>(is.owner, is.admin, is.grantee),
  /**
   * Any submitter can claim a name such as `data`. Without acceptance, a grant would make the grantee's next
   * workload of that name use the attacker's resource instead of failing.
   */
  'grant.skipAcceptance': anyOf<undefined>(is.admin),
  /** Keep using a resource after the grant on it was revoked. */
  'grant.ignoreRevocation': anyOf<Owned>(is.admin),

  /**
   * Put data into a resource, where its owner can read it. Any user can claim a free name, so an attacker
   * may have created the resource in advance. This rule therefore also limits admins.
   */
  'data.entrust': entrust,

  /** Run or control a workload that has privileges on its node. Owning the workload is not enough. */
  'workload.usePrivileges': anyOf<undefined>(is.admin),
  /** With less isolation than `sandbox`, a task is an ordinary host process. */
  'workload.weakenIsolation': anyOf<undefined>(is.admin),
  'workload.useHostNetwork': anyOf<is.HostNetworkFacts>(
    is.admin,
    is.permittedHostNetwork,
    is.openOnSomeNode,
  ),
  /** Give a secret, volume, link or checkpoint to work, whose program can reveal it to its owner. */
  'workload.receive': anyOf<is.Use>(
    is.granted,
    is.alreadyUsed,
    is.ownedByWorkOwner,
    trustsWorkOwner,
  ),

  'region.readHandle': anyOf<{ readonly owner: string | null }>(is.regionOwner, is.admin),
  'pool.readOutput': anyOf<undefined>(is.admin),
  /** List or end a session. */
  'session.manage': anyOf<is.SessionFacts>(is.currentSession, is.sessionOfUser, is.admin),
  /** Find entries of the audit log by a request id. */
  'audit.search': anyOf<undefined>([is.admin, is.auditScope]),
};

export type Action = keyof typeof table;

/** The facts about a resource that the rule of an action reads. */
export type FactsOf<Of extends Action> =
  (typeof table)[Of] extends Rule<infer Facts> ? Facts : never;

export const rules: { readonly [Of in Action]: Rule<FactsOf<Of>> } = table;

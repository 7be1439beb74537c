/** The access table: for each action, the principals that may perform it on a resource. */
import type { Owned } from '../../../lib/principals.ts';
import * as is from './conditions.ts';
import { allows, anyOf, type Condition, not, type Rule } from './decide.ts';

const entrust = anyOf<Owned>(is.sameName, is.ownerIsOperator, is.ownerIsGone);

const trustsOwner: Condition<Owned> = (principal, resource, owners) =>
  allows(entrust, principal, resource, owners);

const trustsWorkOwner: Condition<is.ForWork> = (principal, { work }, owners) =>
  work === undefined || trustsOwner(principal, work, owners);

const table = {
  /**
   * Read the logs, outputs and spec of a task, job array, schedule or service. Everyone else receives a
   * summary. A grant on a service also covers its replicas.
   */
  'work.read': anyOf<is.Shareable>(is.owner, is.operator, is.granted, [is.colleague, is.shared]),
  /** Cancel, delete or retry a task, read its files on a node, or connect to it. */
  'task.manage': anyOf<Owned>(is.owner, is.operator),
  /** Read the values in a spec that may be confidential, such as environment variables. */
  'task.readSpec': anyOf<Owned>(is.owner, is.admin),
  /** Prefer an active task of any owner to an own finished one, when cancelling by name. */
  'task.findAny': anyOf<undefined>(is.operator),
  /** A receipt lists the hashes of the inputs, and a hash is enough to read a file. */
  'receipt.read': anyOf<Owned>(is.owner, is.admin),
  'checkpoint.resume': anyOf<Owned>(is.owner, is.operator),
  'array.manage': anyOf<Owned>(is.owner, is.operator),
  'schedule.manage': anyOf<Owned>(is.owner, is.operator),
  'upload.exceedQuota': anyOf<undefined>(is.admin),
  /** Use a stored file as an input without having uploaded it. */
  'upload.useAny': anyOf<undefined>(is.operator),

  'service.manage': anyOf<Owned>(is.owner, is.operator),
  /** Start, stop, restart or scale. A grantee may not change the spec, which would run as the owner. */
  'service.operate': anyOf<is.Grantable>(is.owner, is.operator, is.granted),
  'service.readSpec': anyOf<Owned>(is.owner, is.admin),
  'service.readAllVisits': anyOf<undefined>(is.operator),
  'service.publishPrivilegedPort': anyOf<undefined>(is.operator),
  'service.claimDomain': anyOf<undefined>(is.operator),
  /** A grantee who starts another account's service has the rights of that service's owner. */
  'service.link': anyOf<is.Use>(
    is.owner,
    is.operator,
    is.granted,
    [is.workOfOther, is.ownedByWorkOwner],
    [is.workOfOther, is.workOfOperator],
  ),
  /**
   * Create a service with a name that this work links to, and so receive its connections. Work of an
   * earlier holder of the principal's name does not belong to the same person.
   */
  'service.claimName': anyOf<Owned>(is.owner, [is.operator, trustsOwner]),

  'project.manage': anyOf<Owned>(is.owner, is.operator),
  /**
   * Add a service to a project's network that has other users. Owning the project is not enough, because
   * any user can create a project with the name of an existing network.
   */
  'project.join': anyOf<is.ProjectNetwork>(
    [is.operator, is.workOwnerIsMember],
    [is.ownsFounder, is.ownsMember, trustsWorkOwner],
  ),
  /** Without `project.join`, this must hold for each member, because an attacker could have joined first. */
  'project.shareNetwork': anyOf<Owned & is.InProject>(
    [not(is.operator), is.owner],
    [is.operator, is.ownedByWorkOwner],
    [is.operator, trustsWorkOwner, trustsOwner],
    [is.operator, trustsWorkOwner, is.namedLikeFounder],
  ),
  /** Add a privileged workload to a network that has this member. */
  'project.exposePrivileges': anyOf<Owned & is.ForWork & is.RoleCap>(
    [is.uncapped, is.ownedByWorkOwner],
    [is.uncapped, is.ownerIsAdmin],
  ),

  /** Replace or remove a secret, or use it for a backup repository. */
  'secret.manage': anyOf<Owned>(is.owner, is.operator),
  'secret.use': anyOf<is.Grantable>(is.owner, is.operator, is.granted),
  'volume.mount': anyOf<is.Grantable>(is.owner, is.operator, is.granted),
  /** Store a service's data in a volume, whose owner could mount it and read it. */
  'volume.storeServiceData': anyOf<is.Use>(
    is.granted,
    is.alreadyUsed,
    is.ownedByWorkOwner,
    trustsOwner,
  ),
  /** Remove, export, replace, move or back up a volume. */
  'volume.manage': anyOf<Owned>(is.owner, is.operator),
  /** Mount a directory that a node shares, or keep a backup repository in it. */
  'share.mount': anyOf<is.Shareable>(is.owner, is.operator, is.granted, [is.colleague, is.shared]),
  /** Define, enter or connect to work that mounts its owner's home directory, which holds a login. */
  'share.useHome': anyOf<Owned>([is.owner, is.hasRoleOfOwner], is.admin),
  'cache.remove': anyOf<Owned>(is.owner, is.operator),
  'backup.manage': anyOf<Owned>(is.owner, is.operator),
  /** restic connects to S3 from the host network. */
  'backup.useS3': anyOf<undefined>(is.operator),

  'grant.offer': anyOf<Owned>(is.owner, is.operator),
  'grant.revoke': anyOf<is.GrantFacts>(is.owner, is.operator, is.grantee),
  /**
   * Any submitter can claim a name such as `data`. Without acceptance, a grant would make the grantee's next
   * workload of that name use the attacker's resource instead of failing.
   */
  'grant.skipAcceptance': anyOf<undefined>(is.operator),
  /** Keep using a resource after the grant on it was revoked. */
  'grant.ignoreRevocation': anyOf<Owned>(is.operator),

  /**
   * Put data into a resource, where its owner can read it. Any user can claim a free name, so an attacker
   * may have created the resource in advance. This rule therefore also limits admins.
   */
  'data.entrust': entrust,

  /** Run or control a workload that has privileges on its node. Owning the workload is not enough. */
  'workload.usePrivileges': anyOf<undefined>(is.admin),
  /** With less isolation than `sandbox`, a task is an ordinary host process. */
  'workload.weakenIsolation': anyOf<undefined>(is.operator),
  /** Work that is placed as an operator can run on nodes that reserve the host network for operators. */
  'workload.useHostNetwork': anyOf<is.HostNetworkFacts>(is.operator, [
    is.openOnSomeNode,
    not(is.placedAsOperator),
  ]),
  /** Give a secret, volume, link or checkpoint to work, whose program can reveal it to its owner. */
  'workload.receive': anyOf<is.Use>(
    is.granted,
    is.alreadyUsed,
    is.ownedByWorkOwner,
    trustsWorkOwner,
  ),
  /** Run a command in a workload without showing that the principal could have started it there. */
  'workload.enter': anyOf<is.RoleCap>(is.uncapped, is.cappedAtOperator),

  'region.readHandle': anyOf<{ readonly owner: string | null }>(is.regionOwner, is.operator),
  'pool.readOutput': anyOf<undefined>(is.operator),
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

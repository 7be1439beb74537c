/** The access table: for each action, the principals that may perform it on a resource. */
import type { Owned } from '../../lib/principals.ts';
import * as is from './conditions.ts';
import { anyOf, type Rule } from './decide.ts';

const table = {
  /** Cancel, delete or retry a task, read its files on a node, or connect to it. */
  'task.manage': anyOf<Owned>(is.owner, is.operator),
  /** Read the values in a spec that may be confidential, such as environment variables. */
  'task.readSpec': anyOf<Owned>(is.owner, is.admin),
  /** Prefer an active task of any owner to an own finished one, when cancelling by name. */
  'task.findAny': anyOf<undefined>(is.operator),
  /** A receipt lists the hashes of the inputs, and a hash is enough to read a file. */
  'receipt.read': anyOf<Owned>(is.owner, is.admin),
  'array.manage': anyOf<Owned>(is.owner, is.operator),
  'schedule.manage': anyOf<Owned>(is.owner, is.operator),
  'upload.exceedQuota': anyOf<undefined>(is.admin),

  'service.manage': anyOf<Owned>(is.owner, is.operator),
  /** Start, stop, restart or scale. A grantee may not change the spec, which would run as the owner. */
  'service.operate': anyOf<is.Grantable>(is.owner, is.operator, is.granted),
  'service.readSpec': anyOf<Owned>(is.owner, is.admin),
  'service.readAllVisits': anyOf<undefined>(is.operator),
  'service.publishPrivilegedPort': anyOf<undefined>(is.operator),
  'service.claimDomain': anyOf<undefined>(is.operator),
  'project.manage': anyOf<Owned>(is.owner, is.operator),

  /** Replace or remove a secret, or use it for a backup repository. */
  'secret.manage': anyOf<Owned>(is.owner, is.operator),
  /** Remove, export, replace, move or back up a volume. */
  'volume.manage': anyOf<Owned>(is.owner, is.operator),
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

  /**
   * Put data into a resource, where its owner can read it. Any user can claim a free name, so an attacker
   * may have created the resource in advance. This rule therefore also limits admins.
   */
  'data.entrust': anyOf<Owned>(is.owner, is.samePerson, is.ownerIsOperator, is.ownerIsGone),

  /** Run or control a workload that has privileges on its node. Owning the workload is not enough. */
  'workload.usePrivileges': anyOf<undefined>(is.admin),

  /** A memory server knows the owner of a region only by name. */
  'region.readHandle': anyOf<{ readonly owner: string | null }>(is.sameName, is.operator),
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

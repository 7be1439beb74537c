/** Hand-written cases for every access rule, and a check that they notice any change to a rule. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApiRole } from '../../../domain/roles.ts';
import { type Owned, principalId } from '../../../lib/principals.ts';
import { type Grantable, type Shareable, type Use } from './conditions.ts';
import { allows, type Owners, type Rule, type Subject } from './decide.ts';
import { type Action, type FactsOf, rules } from './rules.ts';

/** When all principals got their names. */
const since = 100;
const roles: Readonly<Record<string, ApiRole>> = {
  'user:anna': 'submitter',
  'key:of-anna': 'submitter',
  'user:ben': 'submitter',
  'user:olga': 'admin',
  'user:ada': 'admin',
};
const owners: Owners = {
  memoryNameOf: (owner) => owner,
  roleOfAnyOwner: (owner) => roles[owner] ?? null,
  lastingRoleOf: ({ owner }) => roles[owner] ?? null,
  hasHostNetwork: (owner) => owner === 'user:ben',
};

function principal(actor: string): Subject {
  return { id: principalId(actor, since), actor, role: roles[actor] ?? null };
}

const anna = principal('user:anna');
const annasKey = principal('key:of-anna');
const ben = principal('user:ben');
const otherAdmin = principal('user:olga');
const admin = principal('user:ada');

const of = ({ actor }: Pick<Subject, 'actor'>, createdAt = since): Owned => ({
  owner: actor,
  ownerId: principalId(actor, createdAt),
  createdAt,
});
const ofFormerAnna = of(anna, since - 1);
const ofRemovedUser = of({ actor: 'user:removed' });

type Case<Facts> = readonly [Subject, 'may' | 'may not', Facts];

const ownerOnly: readonly Case<Owned>[] = [
  [anna, 'may', of(anna)],
  [annasKey, 'may', of(annasKey)],
  [annasKey, 'may not', of(anna)],
  [anna, 'may not', of(annasKey)],
  [anna, 'may not', ofFormerAnna],
  [ben, 'may not', of(anna)],
  [{ id: 'key:ci/1', actor: 'key:ci', role: 'submitter' }, 'may not', of(ben)],
  [ben, 'may not', ofRemovedUser],
];
const ownerOrAdmin: readonly Case<Owned>[] = [
  ...ownerOnly,
  [{ ...admin, role: 'submitter' }, 'may not', of(admin)],
  [admin, 'may', of(anna)],
];
const adminsOnly: readonly Case<undefined>[] = [
  [anna, 'may not', undefined],
  [admin, 'may', undefined],
];

function withFacts<Facts>(all: readonly Case<Owned>[], more: Facts): Case<Owned & Facts>[] {
  return all.map(([who, verdict, resource]) => [who, verdict, { ...resource, ...more }]);
}

const grantable: readonly Case<Grantable>[] = [
  ...withFacts(ownerOrAdmin, { isGranted: false }),
  [ben, 'may', { ...of(anna), isGranted: true }],
];

const sharedByAnna = { ...of(anna), isGranted: false, isShared: true };
const shareable: readonly Case<Shareable>[] = [
  ...withFacts(ownerOrAdmin, { isGranted: false, isShared: false }),
  [ben, 'may', { ...of(anna), isGranted: true, isShared: false }],
  [ben, 'may', sharedByAnna],
  [{ ...ben, role: 'viewer' }, 'may not', sharedByAnna],
  [annasKey, 'may not', sharedByAnna],
];

const newUse = { isGranted: false, isAlreadyUsed: false, work: undefined };
const use = (resource: Owned, more: Partial<Use> = {}): Use => ({
  ...resource,
  ...newUse,
  ...more,
});

const cases: { readonly [Of in Action]: readonly Case<FactsOf<Of>>[] } = {
  'work.read': shareable,
  'task.manage': ownerOrAdmin,
  'task.readSpec': ownerOrAdmin,
  'task.findAny': adminsOnly,
  'receipt.read': ownerOrAdmin,
  'array.manage': ownerOrAdmin,
  'schedule.manage': ownerOrAdmin,
  'schedule.start': grantable,
  'upload.exceedQuota': adminsOnly,
  'upload.useAny': adminsOnly,
  'service.manage': ownerOrAdmin,
  'service.operate': grantable,
  'service.readSpec': ownerOrAdmin,
  'service.readAllVisits': adminsOnly,
  'service.publishPrivilegedPort': adminsOnly,
  'service.claimDomain': adminsOnly,
  'project.manage': ownerOrAdmin,
  'secret.manage': ownerOrAdmin,
  'volume.manage': ownerOrAdmin,
  'cache.remove': ownerOrAdmin,
  'backup.manage': ownerOrAdmin,
  'backup.useServer': [...adminsOnly, [ben, 'may', undefined]],
  'grant.offer': ownerOrAdmin,
  'grant.revoke': [
    ...withFacts(ownerOrAdmin, { grantee: 'user:cleo' }),
    [ben, 'may', { ...of(anna), grantee: ben.actor }],
    [ben, 'may not', { ...of(anna), grantee: undefined }],
  ],
  'grant.skipAcceptance': adminsOnly,
  'data.entrust': [
    [anna, 'may', of(anna)],
    [annasKey, 'may not', of(anna)],
    [anna, 'may', of(otherAdmin)],
    [anna, 'may', ofRemovedUser],
    [anna, 'may not', of(ben)],
    [admin, 'may not', of(ben)],
  ],
  'workload.usePrivileges': adminsOnly,
  'checkpoint.resume': ownerOrAdmin,
  'secret.use': grantable,
  'volume.mount': grantable,
  'share.mount': shareable,
  'volume.storeServiceData': [
    [anna, 'may', use(of(anna))],
    [anna, 'may', use(of(otherAdmin))],
    [admin, 'may not', use(of(ben))],
    [admin, 'may not', use(of(ben), { work: of(anna) })],
    [admin, 'may', use(of(ben), { work: of(ben) })],
    [admin, 'may', use(of(ben), { work: of(anna), isAlreadyUsed: true })],
    [anna, 'may', use(of(ben), { isGranted: true })],
  ],
  'service.link': [
    ...withFacts(ownerOrAdmin, newUse),
    [ben, 'may', use(of(anna), { isGranted: true })],
    [ben, 'may', use(of(anna), { work: of(anna) })],
    [ben, 'may', use(of(anna), { work: of(otherAdmin) })],
    [ben, 'may not', use(of(otherAdmin), { work: of(anna) })],
    [anna, 'may not', use(ofFormerAnna, { work: of(anna) })],
    [{ ...otherAdmin, role: 'submitter' }, 'may not', use(of(anna), { work: of(otherAdmin) })],
  ],
  'service.claimName': [
    [anna, 'may', of(anna)],
    [anna, 'may not', ofFormerAnna],
    [anna, 'may not', of(ben)],
    [anna, 'may not', of(otherAdmin)],
    [admin, 'may', of(otherAdmin)],
    [admin, 'may not', of(ben)],
  ],
  'project.join': [
    ...ownerOnly,
    [admin, 'may', of(otherAdmin)],
    [admin, 'may not', of(anna)],
    [admin, 'may not', ofRemovedUser],
    [anna, 'may not', of(admin)],
  ],
  'grant.ignoreRevocation': [
    [otherAdmin, 'may', of(anna)],
    [anna, 'may not', ofFormerAnna],
    [ben, 'may not', of(anna)],
  ],
  'workload.weakenIsolation': adminsOnly,
  'workload.useHostNetwork': [
    [admin, 'may', { isOpenOnSomeNode: false }],
    [ben, 'may', { isOpenOnSomeNode: false }],
    [anna, 'may', { isOpenOnSomeNode: true }],
    [anna, 'may not', { isOpenOnSomeNode: false }],
  ],
  'workload.receive': [
    [admin, 'may', use(of(anna))],
    [admin, 'may', use(of(anna), { work: of(otherAdmin) })],
    [admin, 'may', use(of(anna), { work: of(anna) })],
    [admin, 'may not', use(of(anna), { work: of(ben) })],
    [admin, 'may', use(of(anna), { work: of(ben), isGranted: true })],
    [admin, 'may', use(of(anna), { work: of(ben), isAlreadyUsed: true })],
  ],
  'region.readHandle': [
    [anna, 'may', { owner: anna.actor }],
    [ben, 'may not', { owner: anna.actor }],
    [ben, 'may not', { owner: null }],
    [otherAdmin, 'may', { owner: anna.actor }],
  ],
  'pool.readOutput': adminsOnly,
  'session.manage': [
    [anna, 'may', { isCurrent: true, isOfSignedInUser: false }],
    [anna, 'may', { isCurrent: false, isOfSignedInUser: true }],
    [anna, 'may not', { isCurrent: false, isOfSignedInUser: false }],
    [admin, 'may', { isCurrent: false, isOfSignedInUser: false }],
  ],
  'audit.search': [
    ...adminsOnly,
    [{ ...admin, scopes: ['audit'] }, 'may', undefined],
    [{ ...admin, scopes: ['tasks'] }, 'may not', undefined],
  ],
};

/** Returns each way to disable a rule or a part of it, by description. */
function mutationsOf<Facts>(rule: Rule<Facts>): Map<string, Rule<Facts>> {
  const mutations = new Map<string, Rule<Facts>>([
    ['allow all', [[]]],
    ['deny all', []],
  ]);
  for (const [at, clause] of rule.entries()) {
    mutations.set(`drop clause ${at}`, rule.toSpliced(at, 1));
    for (const position of clause.keys()) {
      const weakened = rule.with(at, clause.toSpliced(position, 1));
      mutations.set(`drop condition ${position} of clause ${at}`, weakened);
    }
  }
  return mutations;
}

function testRule<Of extends Action>(action: Of): void {
  const failures = (rule: Rule<FactsOf<Of>>) =>
    cases[action].filter(
      ([who, verdict, facts]) => allows(rule, who, facts, owners) !== (verdict === 'may'),
    );
  test(`${action} decides its cases, and they notice every mutation of the rule`, () => {
    assert.deepEqual(failures(rules[action]), []);
    const unnoticed = [...mutationsOf(rules[action])]
      .filter(([, mutated]) => failures(mutated).length === 0)
      .map(([description]) => description);
    assert.deepEqual(unnoticed, []);
  });
}

// The keys of `rules` are the actions.
for (const action of Object.keys(rules) as Action[]) testRule(action);

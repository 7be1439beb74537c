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
  'user:olga': 'operator',
  'user:ada': 'admin',
};
const owners: Owners = {
  memoryNameOf: (owner) => owner,
  roleOfAnyOwner: (owner) => roles[owner] ?? null,
};

function principal(actor: string): Subject {
  return { id: principalId(actor, since), actor, role: roles[actor] ?? null };
}

const anna = principal('user:anna');
const annasKey = principal('key:of-anna');
const ben = principal('user:ben');
const operator = principal('user:olga');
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
const ownerOrOperator: readonly Case<Owned>[] = [...ownerOnly, [operator, 'may', of(anna)]];
const ownerOrAdmin: readonly Case<Owned>[] = [
  ...ownerOnly,
  [operator, 'may not', of(anna)],
  [admin, 'may', of(anna)],
];
const operatorsOnly: readonly Case<undefined>[] = [
  [anna, 'may not', undefined],
  [operator, 'may', undefined],
  [admin, 'may', undefined],
];
const adminsOnly: readonly Case<undefined>[] = [
  [operator, 'may not', undefined],
  [admin, 'may', undefined],
];

function withFacts<Facts>(all: readonly Case<Owned>[], more: Facts): Case<Owned & Facts>[] {
  return all.map(([who, verdict, resource]) => [who, verdict, { ...resource, ...more }]);
}

const grantable: readonly Case<Grantable>[] = [
  ...withFacts(ownerOrOperator, { isGranted: false }),
  [ben, 'may', { ...of(anna), isGranted: true }],
];

const sharedByAnna = { ...of(anna), isGranted: false, isShared: true };
const shareable: readonly Case<Shareable>[] = [
  ...withFacts(ownerOrOperator, { isGranted: false, isShared: false }),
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

const noProject = { work: undefined, founder: undefined };

const cases: { readonly [Of in Action]: readonly Case<FactsOf<Of>>[] } = {
  'work.read': shareable,
  'task.manage': ownerOrOperator,
  'task.readSpec': ownerOrAdmin,
  'task.findAny': operatorsOnly,
  'receipt.read': ownerOrAdmin,
  'array.manage': ownerOrOperator,
  'schedule.manage': ownerOrOperator,
  'upload.exceedQuota': adminsOnly,
  'upload.useAny': operatorsOnly,
  'service.manage': ownerOrOperator,
  'service.operate': grantable,
  'service.readSpec': ownerOrAdmin,
  'service.readAllVisits': operatorsOnly,
  'service.publishPrivilegedPort': operatorsOnly,
  'service.claimDomain': operatorsOnly,
  'project.manage': ownerOrOperator,
  'secret.manage': ownerOrOperator,
  'volume.manage': ownerOrOperator,
  'cache.remove': ownerOrOperator,
  'backup.manage': ownerOrOperator,
  'backup.useS3': operatorsOnly,
  'grant.offer': ownerOrOperator,
  'grant.revoke': [
    ...withFacts(ownerOrOperator, { grantee: 'user:cleo' }),
    [ben, 'may', { ...of(anna), grantee: ben.actor }],
    [ben, 'may not', { ...of(anna), grantee: undefined }],
  ],
  'grant.skipAcceptance': operatorsOnly,
  'data.entrust': [
    [anna, 'may', of(anna)],
    [annasKey, 'may not', of(anna)],
    [anna, 'may', of(operator)],
    [anna, 'may', ofRemovedUser],
    [anna, 'may not', of(ben)],
    [admin, 'may not', of(ben)],
  ],
  'workload.usePrivileges': adminsOnly,
  'checkpoint.resume': ownerOrOperator,
  'secret.use': grantable,
  'volume.mount': grantable,
  'share.mount': shareable,
  'share.useHome': [
    [anna, 'may', of(anna)],
    [operator, 'may not', of(anna)],
    [{ ...admin, role: 'operator' }, 'may not', of(admin)],
    [admin, 'may', of(anna)],
  ],
  'volume.storeServiceData': [
    [anna, 'may', use(of(anna))],
    [anna, 'may', use(of(operator))],
    [admin, 'may not', use(of(ben))],
    [admin, 'may not', use(of(ben), { work: of(anna) })],
    [admin, 'may', use(of(ben), { work: of(ben) })],
    [admin, 'may', use(of(ben), { work: of(anna), isAlreadyUsed: true })],
    [anna, 'may', use(of(ben), { isGranted: true })],
  ],
  'service.link': [
    ...withFacts(ownerOrOperator, newUse),
    [ben, 'may', use(of(anna), { isGranted: true })],
    [ben, 'may', use(of(anna), { work: of(anna) })],
    [ben, 'may', use(of(anna), { work: of(operator) })],
    [ben, 'may not', use(of(operator), { work: of(anna) })],
    [anna, 'may not', use(ofFormerAnna, { work: of(anna) })],
    [{ ...operator, role: 'submitter' }, 'may not', use(of(anna), { work: of(operator) })],
  ],
  'service.claimName': [
    [anna, 'may', of(anna)],
    [anna, 'may not', ofFormerAnna],
    [anna, 'may not', of(ben)],
    [anna, 'may not', of(operator)],
    [admin, 'may', of(operator)],
    [admin, 'may not', of(ben)],
  ],
  'project.join': [
    [anna, 'may', { work: undefined, founder: of(anna), members: [of(anna), of(ben)] }],
    [anna, 'may not', { work: undefined, founder: of(anna), members: [of(ben)] }],
    [ben, 'may not', { work: undefined, founder: of(anna), members: [of(anna), of(ben)] }],
    [anna, 'may not', { work: of(ben), founder: of(anna), members: [of(anna), of(ben)] }],
    [operator, 'may', { work: of(ben), founder: of(anna), members: [of(anna), of(ben)] }],
    [operator, 'may not', { work: of(ben), founder: of(anna), members: [of(anna)] }],
  ],
  'project.shareNetwork': [
    [anna, 'may', { ...of(anna), ...noProject }],
    [anna, 'may not', { ...of(operator), ...noProject }],
    [anna, 'may not', { ...of(ben), work: of(ben), founder: undefined }],
    [anna, 'may not', { ...of(ben), work: undefined, founder: of(ben) }],
    [operator, 'may', { ...of(admin), ...noProject }],
    [operator, 'may not', { ...of(ben), ...noProject }],
    [operator, 'may', { ...of(ben), work: undefined, founder: of(ben) }],
    [operator, 'may', { ...of(ben), work: of(ben), founder: undefined }],
    [operator, 'may not', { ...of(ben), work: of(anna), founder: of(ben) }],
    [operator, 'may not', { ...of(operator), work: of(anna), founder: undefined }],
  ],
  'project.exposePrivileges': [
    [admin, 'may', { ...of(anna), work: of(anna), roleCap: undefined }],
    [admin, 'may', { ...of(admin), work: of(anna), roleCap: undefined }],
    [admin, 'may not', { ...of(operator), work: of(admin), roleCap: undefined }],
    [admin, 'may not', { ...of(admin), work: of(admin), roleCap: 'operator' }],
  ],
  'grant.ignoreRevocation': [
    [operator, 'may', of(anna)],
    [anna, 'may not', ofFormerAnna],
    [ben, 'may not', of(anna)],
  ],
  'workload.weakenIsolation': operatorsOnly,
  'workload.useHostNetwork': [
    [operator, 'may', { isOpenOnSomeNode: false, placementRole: 'operator' }],
    [anna, 'may', { isOpenOnSomeNode: true, placementRole: 'submitter' }],
    [anna, 'may not', { isOpenOnSomeNode: false, placementRole: 'submitter' }],
    [anna, 'may not', { isOpenOnSomeNode: true, placementRole: 'operator' }],
  ],
  'workload.receive': [
    [admin, 'may', use(of(anna))],
    [admin, 'may', use(of(anna), { work: of(operator) })],
    [admin, 'may', use(of(anna), { work: of(anna) })],
    [admin, 'may not', use(of(anna), { work: of(ben) })],
    [admin, 'may', use(of(anna), { work: of(ben), isGranted: true })],
    [admin, 'may', use(of(anna), { work: of(ben), isAlreadyUsed: true })],
  ],
  'workload.enter': [
    [anna, 'may', { roleCap: undefined }],
    [operator, 'may', { roleCap: 'operator' }],
    [anna, 'may not', { roleCap: 'submitter' }],
  ],
  'region.readHandle': [
    [anna, 'may', { owner: anna.actor }],
    [ben, 'may not', { owner: anna.actor }],
    [ben, 'may not', { owner: null }],
    [operator, 'may', { owner: anna.actor }],
  ],
  'pool.readOutput': operatorsOnly,
  'session.manage': [
    [anna, 'may', { isCurrent: true, isOfSignedInUser: false }],
    [anna, 'may', { isCurrent: false, isOfSignedInUser: true }],
    [operator, 'may not', { isCurrent: false, isOfSignedInUser: false }],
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

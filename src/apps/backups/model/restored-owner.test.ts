/** Tests the choice of the owner of restored work. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Account, chooseOwner, type OwnerFacts } from './restored-owner.ts';

const account = (name: string, role: Account['role'], id = name): Account => ({ name, id, role });
const anna = account('anna', 'admin');
const ada = account('ada', 'admin');
const bob = account('bob', 'submitter');

const cases: readonly (readonly [title: string, Partial<OwnerFacts>, result: string])[] = [
  ['the recorded account gets its work', { same: bob }, 'bob'],
  [
    'a submitter who has the password cannot forge an owner',
    { passwordOwner: bob, recorded: anna, same: anna },
    'bob',
  ],
  [
    'a removed user’s password proves nothing',
    { passwordOwner: account('eve', null), recorded: ada },
    'anna?',
  ],
  ['the work of an unknown admin goes to the restoring one', { recorded: ada }, 'anna'],
  ['a demoted admin keeps their work', { recorded: { ...bob, role: 'admin' }, same: bob }, 'bob'],
  ['an unknown submitter is created', {}, 'new'],
  ['a namesake needs approval', { namesake: account('bob', 'admin', 'other') }, 'other?'],
  ['existing work of another owner needs approval', { same: bob, present: anna }, 'anna?'],
  [
    'an admin’s backup reaches a submitter only with approval',
    { recorded: ada, present: bob },
    'bob?',
  ],
  [
    'the kept work of a removed submitter gains no rights',
    { present: { ...bob, role: null } },
    'bob',
  ],
  ['all admins count as one', { recorded: anna, same: anna, present: ada }, 'anna'],
];

for (const [title, facts, result] of cases)
  test(title, () => {
    const { owner, doubt } = chooseOwner({
      admin: anna,
      passwordOwner: anna,
      recorded: bob,
      ...facts,
    });
    assert.equal(`${owner?.id ?? 'new'}${doubt ? '?' : ''}`, result);
  });

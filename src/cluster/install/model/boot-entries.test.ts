/** Tests the definitions for launchd and the Windows Task Scheduler. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type BootEntry, renderLaunchdJob, renderScheduledTask } from './boot-entries.ts';

const entry: BootEntry = {
  scope: 'system',
  user: 'ann',
  home: '/a&b<c',
  command: ['/bin/muster', 'up'],
  path: '/bin',
};

test('a node that starts at boot runs as its owner, and paths are escaped', () => {
  const job = renderLaunchdJob(entry);
  const task = renderScheduledTask(entry);
  assert.match(job, /<key>UserName<\/key><string>ann</);
  assert.match(task, /<BootTrigger\/>.*<UserId>ann<.*S4U.*LeastPrivilege/s);
  for (const text of [job, task])
    assert.ok(text.includes('/a&#38;b&#60;c') && !text.includes(entry.home));
});

test('a user service starts when its user signs in', () => {
  assert.doesNotMatch(renderLaunchdJob({ ...entry, scope: 'user' }), /UserName/);
  assert.match(
    renderScheduledTask({ ...entry, scope: 'user' }),
    /<LogonTrigger><UserId>ann<.*InteractiveToken/s,
  );
});

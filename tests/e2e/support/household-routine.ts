/** What the owner of a household does with her application every week, while her colleague's jobs wait. */
import assert from 'node:assert/strict';
import type { Household } from './household.ts';

/** The steps in order. They start and end with the release v1, so they can be repeated. */
export const routine: Readonly<Record<string, (house: Household) => Promise<void>>> = {
  async 'a restart'(house) {
    await house.whileWriting(() => house.main.expect('restart', 'shop-db'));
    await house.untilIntact(house.home);
  },

  async 'an update'(house) {
    await house.whileWriting(() => house.deploy('v2'));
    await house.untilIntact(house.home, 'v2');
  },

  async 'an update to a mistyped image'(house) {
    const startTime = () => house.sql(house.home, 'select pg_postmaster_start_time()');
    const before = await startTime();
    const { exitCode, stderr } = await house.tryToDeploy('mistyped');
    assert.match(`${exitCode} ${stderr}`, /^1 [^]*home cannot get the image of shop-db/);
    assert.equal(await startTime(), before, 'the database was restarted');
  },

  async 'a rollback'(house) {
    await house.whileWriting(() => house.main.expect('services', 'rollback', 'shop-db', '--yes'));
    await house.untilIntact(house.home);
  },

  async 'a backup that stops the database'(house) {
    await house.main.expect('backup', 'shop', '--stop');
    await house.untilIntact(house.home);
  },

  async 'a restore'(house) {
    await house.sql(house.home, 'drop table t');
    await house.main.expect('restore', 'shop', '--yes');
    await house.untilIntact(house.home);
  },
};

/** Tests the explanations for shares that a job cannot use as its script intends. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { notServable, offersOf, readOnlyInScript } from './mounts.ts';

const shares = {
  directories: ['/srv/lab', '/srv/sets'],
  writable_directories: ['/srv/lab'],
  named_directories: { lab: '/srv/lab' },
  served_directories: { '/srv/lab': { obstacle: { reason: 'no nfsd', writes_only: false } } },
};
const offers = offersOf(shares, false);

test('a writable share is reported if the script names it and the job can only read it', () => {
  const readOnly = offers.map((offer) => ({ ...offer, writable: false }));
  const script = 'cp /srv/sets/a /srv/lab/b';
  assert.deepEqual(
    readOnlyInScript(script, readOnly, offers).map(({ target }) => target),
    ['/srv/lab'],
  );
  assert.deepEqual(readOnlyInScript(script, offers, offers), []);
  assert.deepEqual(readOnlyInScript('true', readOnly, offers), []);
});

test('a job for several nodes learns why its share is not served', () => {
  assert.equal(notServable(offers, shares)?.details, 'no nfsd');
  assert.equal(notServable(offers.slice(1), shares), undefined);
});

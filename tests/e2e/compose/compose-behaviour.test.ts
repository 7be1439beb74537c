/**
 * Compares projects on a node with runc with their behaviour under Docker. See
 * tests/e2e/support/compose-rows.ts.
 */
import { describe, test } from 'node:test';
import { needsBusybox } from '../../support/images.ts';
import { compare, createSubject, type Subject } from '../support/compose-suite.ts';
import { runtimeSkipReason } from '../support/runtimes.ts';
import { useTestBed } from '../support/test-bed.ts';

describe('Compose projects with runc', { skip: runtimeSkipReason('runc') }, () => {
  let subject: Subject;
  useTestBed(async (bed) => {
    subject = await createSubject(bed, 'runc');
  });

  test('differ from Docker only as listed', async (t) => {
    if (needsBusybox(t)) await compare(t, subject);
  });
});

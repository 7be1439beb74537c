/** Runs the commands in the guides to nodes and users, as the cluster's first admin. */
import { describe, test } from 'node:test';
import { saveLogin } from '../../../src/client/logins.ts';
import { ownerLogin } from '../../support/logins.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';
import { followGuide } from '../support/transcript.ts';

describe('the guides to managing a cluster', () => {
  let desktop: MusterNode;

  useTestBed(async (bed) => {
    // The first admin is named after the user who started the controller.
    [desktop] = await bed.cluster(['desktop', 'laptop', 'nas'], { env: { SUDO_USER: 'anna' } });
    const login = await ownerLogin(await desktop.client());
    saveLogin({ HOME: desktop.machine.directory }, login);
  });

  /** `muster df` needs the worker, which reconnects after the controller's restart. */
  async function before(command: string): Promise<void> {
    if (!command.startsWith('muster df')) return;
    await until('nas reports its disk usage', async () =>
      /^nas /m.test((await desktop.muster(['df'])).stdout),
    );
  }

  function follow(name: string): Promise<void> {
    const { machine, home } = desktop;
    // One guide restarts the node, and probing container engines is slow.
    const env = { HOME: machine.directory, MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };
    return followGuide(machine, name, { home, cwd: machine.directory, env, before });
  }

  test('an admin invites and removes a user, and creates an API key', () => follow('users'));

  test('an admin invites, labels, restarts, drains and removes nodes', () => follow('nodes'));
});

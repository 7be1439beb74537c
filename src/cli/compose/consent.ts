/** Obtains the consent of the person who deploys a project, with one prompt wherever possible. */

import { setTimeout } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { ProjectPlanView } from '../../apps/compose/api.ts';
import {
  confirmationOf,
  confirmCommand,
  describeHostPath,
  lossConfirmationOf,
} from '../../apps/compose/model/access.ts';
import type { Grant } from '../../apps/compose/model/confirmation.ts';
import { confirmedDigest } from '../../domain/nodes/lending-rules.ts';
import { projectPathsOf, unconfirmedPaths } from '../../domain/nodes/shares.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { readLocalMembership } from '../daemon/up-down.ts';
import { changeProject } from '../lending/actions.ts';
import { canPrompt, confirm } from '../prompt.ts';

const reportPollMs = 100;
const reportTriesMax = 100;

type Permission = ProjectPlanView['permissions'][number];

/** Whether a machine's owner grants the permission, for the digest of the complete request. */
const isOwnerConfirmation = ({ grant }: Permission) => grant !== undefined;

/** Returns this machine's node if the user owns it, which only a reader of its data directory does. */
export async function ownNode(cli: Cli) {
  if (cli.remoteCaller !== null) return undefined;
  const membership = await readLocalMembership(cli);
  if (membership === null) return undefined;
  return await cli.request('GET /nodes/:id', { id: membership.node.id }).catch((error: unknown) => {
    // The CLI is signed in to another cluster.
    if (error instanceof MusterError && error.code === 'NOT_FOUND') return undefined;
    throw error;
  });
}

/** Withdraws the confirmation of a removed project, if it had paths on the user's own machine. */
export async function withdrawPaths(cli: Cli, project: string): Promise<void> {
  // An API key that may not read nodes cannot have confirmed paths either.
  const node = await ownNode(cli).catch((error: unknown) => {
    if (!(error instanceof MusterError && error.code === 'PERMISSION_DENIED')) throw error;
  });
  if (projectPathsOf(node?.lending?.rules ?? {}, project))
    await changeProject(cli, { project, digest: null });
}

interface ConsentFlags {
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly allowPrivileged?: boolean;
}

interface OwnMachine {
  readonly id: string;
  readonly name: string;
  /** The real paths that the Compose files mount. No others are confirmed, whatever a plan requests. */
  readonly paths: Grant['paths'];
}

export class Consent {
  readonly #cli: Cli;
  readonly #options: ConsentFlags;
  readonly #project: string;
  readonly #machine: OwnMachine | undefined;
  readonly #confirmed = new Set<string>();

  constructor(cli: Cli, options: ConsentFlags, project: string, machine: OwnMachine | undefined) {
    this.#cli = cli;
    this.#options = options;
    this.#project = project;
    this.#machine = machine;
  }

  /**
   * Returns the plan without the permissions that the user has given, or null if the user declines.
   * @param local The access that only this machine can determine.
   * @param render Formats the plan for the prompt.
   */
  async review(
    plan: ProjectPlanView,
    local: readonly string[],
    render: (plan: ProjectPlanView) => string,
  ): Promise<ProjectPlanView | null> {
    const { yes, dryRun } = this.#options;
    const own = this.#ownPermission(plan);
    const granted = own?.grant ? await this.#newAccessOf(own.grant) : [];
    const outside = [...new Set([...local, ...plan.outside_access, ...granted])];
    const others = plan.permissions.filter((one) => one !== own && one.command !== confirmCommand);
    const needing = (permissions: readonly Permission[]): ProjectPlanView => ({
      ...plan,
      outside_access: outside,
      permissions,
      ...(plan.verdict !== 'invalid' && {
        verdict: permissions.length > 0 ? 'needs_permissions' : 'deployable',
      }),
    });
    const unconfirmed = yes ? [] : outside.filter((one) => !this.#confirmed.has(one));
    const losses = yes ? [] : plan.losses.filter((one) => !this.#confirmed.has(one));
    const missing = [
      ...(unconfirmed.length > 0 ? [confirmationOf(unconfirmed)] : []),
      ...lossConfirmationOf(losses),
    ];
    if (missing.length === 0) return needing(others);
    if (dryRun || !canPrompt(this.#cli) || !canContinue(needing(others)))
      return needing([...others, ...missing]);
    await this.#cli.note(render(needing([])));
    const question =
      losses.length > 0 ? 'Apply this plan?' : 'Allow this access, for this project only?';
    if (!(await confirm(this.#cli, question, false))) return null;
    for (const one of [...unconfirmed, ...losses]) this.#confirmed.add(one);
    return needing(others);
  }

  /** Returns the missing confirmation of this machine's owner, if the user can give it. */
  #ownPermission({ permissions }: ProjectPlanView): Permission | undefined {
    const { name, paths = {} } = this.#machine ?? {};
    const mayBePrivileged = this.#options.allowPrivileged && process.getuid?.() === 0;
    return permissions.find(
      ({ node, grant }) =>
        grant !== undefined &&
        node === name &&
        (!grant.privileged || mayBePrivileged) &&
        Object.entries(grant.paths).every(
          ([path, it]) => paths[path] === it || paths[path] === 'write',
        ),
    );
  }

  /** Confirms a reviewed plan on this machine if necessary, and waits until the controller knows that. */
  async confirmHere(plan: ProjectPlanView): Promise<void> {
    const grant = this.#ownPermission(plan)?.grant;
    if (grant === undefined || this.#machine === undefined) return;
    const [project, { privileged, paths }] = [this.#project, grant];
    const { rules } = await changeProject(this.#cli, {
      project,
      digest: plan.digest,
      privileged,
      paths,
    });
    const stateOf = (it: Partial<typeof rules> = {}) => [
      confirmedDigest(it, project),
      projectPathsOf(it, project),
    ];
    for (let tries = 0; tries < reportTriesMax; tries++) {
      const { lending } = await this.#cli.request('GET /nodes/:id', { id: this.#machine.id });
      if (isDeepStrictEqual(stateOf(lending?.rules), stateOf(rules))) return;
      await setTimeout(reportPollMs);
    }
  }

  /** The owner's own changes to a confirmed project need a prompt only for what it gains. */
  async #newAccessOf({ privileged, paths }: Grant): Promise<readonly string[]> {
    const { rules } = await (await this.#cli.localClient()).request('GET /node/lending');
    const gainsRoot = privileged && confirmedDigest(rules, this.#project) === undefined;
    return [
      ...unconfirmedPaths(rules, this.#project, paths).map(([path, access]) =>
        describeHostPath(path, access === 'write'),
      ),
      ...(gainsRoot ? ['root access to this machine'] : []),
    ];
  }
}

/** Whether only confirmations by machines' owners are missing, whose digest depends on the files' hashes. */
export function canContinue({ verdict, permissions }: ProjectPlanView): boolean {
  return verdict !== 'invalid' && permissions.every(isOwnerConfirmation);
}

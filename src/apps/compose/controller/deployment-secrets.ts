/** Decides which secrets a deployment sets. Only a changed value in the project's files changes a secret. */

import type { ProjectRecord } from '../../services/projects/model/project.ts';
import { protectVariables, secretValuesOf } from '../model/secret-variables.ts';
import type { Scope } from '../model/translate/draft.ts';
import type { ProjectDeps } from './project-deps.ts';
import { openSource, type StoredSource } from './source.ts';

export interface DeploymentSecrets {
  /** The values that no response may contain. */
  readonly hidden: readonly string[];
  /** The names of the secrets that stand for variables. See `protectVariables`. */
  readonly derived: ReadonlySet<string>;
  /** See `ProjectRecord.secretDigests`. */
  readonly digests: Readonly<Record<string, string>>;
}

/** The stored source, if the values that it marks as secret may still be in use. */
export function sourceWithSecrets(
  deps: ProjectDeps,
  project: ProjectRecord | undefined,
): StoredSource | undefined {
  return project?.secrets.some((name) => deps.secrets.find(name))
    ? openSource(deps, project)
    : undefined;
}

/** Adds the derived secrets to `scope.secrets`, and removes those that were replaced in the cluster. */
export function settleSecrets(deps: ProjectDeps, scope: Scope): DeploymentSecrets {
  const { secrets, services } = deps;
  const known = services.findProject(scope.project.name);
  const { files = {}, variables = {} } = sourceWithSecrets(deps, known) ?? {};
  const hidden = secretValuesOf(scope, [
    ...Object.values(files).flatMap(({ secretVariables = [] }) => secretVariables),
    ...Object.keys(variables).filter((name) => variables[name]?.kind === 'secret'),
  ]);
  const derived = protectVariables(scope, hidden, known?.secrets ?? []);
  const digests = { ...known?.secretDigests };
  const texts = [...Object.values(files), ...Object.values(variables)].map(({ text }) => text);
  for (const [name, value] of scope.secrets) {
    const earlier = digests[name];
    digests[name] = secrets.digestOf(`${name} ${value}`);
    const stored = known?.secrets.includes(name) ? secrets.find(name) : undefined;
    if (!known || !stored || secrets.holds(name, value)) continue;
    // A project of an earlier build has no digests.
    const isUnchanged = earlier
      ? earlier === digests[name]
      : stored.changedAt > known.deployedAt && texts.some((text) => text.includes(value));
    if (!isUnchanged) continue;
    scope.secrets.delete(name);
    (scope.project.root.get('secrets') ?? scope.project.root).note(
      `the secret ${name} was replaced in the cluster, and keeps that value until you change it in the project's files`,
    );
  }
  return { hidden, derived, digests };
}

/** Defines a test for each scenario of the client on each kind of deployment, in Node.js or in a browser. */
import { beforeAll, describe, expect, test } from 'vitest';
import { ClientSite, kinds, setups } from './client-site.ts';
import { scenarios } from './scenarios.ts';

export interface Runner {
  /** Whether the runtime for the scenarios is installed. If it is not, `suffix` says so in the names of the tests. */
  readonly canRun: boolean;
  readonly suffix: string;
  /** Returns the origin of the page in which the scenarios run. */
  readonly origin?: () => string;
  /** Resolves with a function that runs the scenario with a given name against the servers of `site`. */
  readonly runOn: (site: ClientSite) => Promise<(claim: string) => Promise<void>>;
}

export function testScenarios({ canRun, suffix, origin, runOn }: Runner): void {
  for (const kind of kinds) {
    const setup = setups[kind];

    describe.skipIf(!canRun || !setup.canRun)(`the client with ${kind}${suffix}${setup.suffix}`, () => {
      let site: ClientSite;
      let run: (claim: string) => Promise<void>;

      beforeAll(async () => {
        site = await ClientSite.open(kind, origin?.());
        run = await runOn(site);
      });

      test.each(Object.keys(scenarios))('%s', async (claim) => {
        await expect(run(claim)).resolves.toBeUndefined();
      });
    });
  }
}

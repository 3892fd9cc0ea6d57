// Shows the plan of an operation before it can be started.

import { Alert, List, ListItem, Spinner, Title } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { Problem, type Schema } from "../api/client";
import { byName, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Facts } from "../parts/Screen";
import { Dialog, type DialogProps } from "./Dialog";

interface Props extends Pick<DialogProps, "title" | "verb" | "children"> {
  /** What is typed if it can lose data. */
  name: string;
  /** All that the plan depends on. */
  terms: unknown[];
  plan: (signal: AbortSignal) => Promise<Schema["Plan"]>;
  submit: (plan: Schema["Plan"] | undefined) => Promise<string>;
  /** Under the plan. */
  after?: ReactNode;
}

export function PlanDialog({ name, terms, plan: ask, submit, children, after, ...rest }: Props) {
  const { data, error, isPending } = useQuery({
    queryKey: ["plan", ...terms],
    queryFn: () => ask(AbortSignal.timeout(20_000)),
    gcTime: 0,
    refetchInterval: (query) => (isRefusal(query.state.error) ? false : 5000),
  });
  const plan = error ? undefined : data;
  // Insisting, and a typed name, hold for what was on the screen when they were given.
  const [insisted, setInsisted] = useState<string>();
  const key = JSON.stringify([terms, plan?.blockers.length, plan?.workloads.length]);
  // In a disaster, a plan that is late or missing must not keep a failover out.
  const isDoubtful = !isRefusal(error) && (!plan || plan.blockers.length > 0);
  const doubt = isPending ? "Start before the preview is ready" : plan ? "Start anyway" : "Start without a preview";
  return (
    <Dialog
      {...rest}
      isWide
      terms={key}
      submit={() => submit(plan)}
      isReady={!isRefusal(error) && (!isDoubtful || insisted === key)}
      confirm={plan?.destructive || (isDoubtful && insisted === key) ? name : undefined}
      blockers={plan?.blockers.map((message) => ({ message }))}
      risk={!!plan?.dataAtRisk.length && <Sentences of={plan.dataAtRisk} />}
      consent={
        isDoubtful
          ? { label: doubt, value: insisted === key, onChange: (ticked) => setInsisted(ticked ? key : undefined) }
          : undefined
      }
    >
      {children}
      <div className="plan" aria-live="polite" aria-busy={isPending}>
        {isPending && (
          <p>
            <Spinner size="md" aria-label="Checking" /> Checking. This takes a few seconds if a site is unreachable.
          </p>
        )}
        <Failure error={error} />
        {plan && <Plan plan={plan} />}
      </div>
      {after}
    </Dialog>
  );
}

/** The hub has answered, and would answer the same to the request itself. */
const isRefusal = (error: Error | null) => error instanceof Problem && error.code >= 400 && error.code < 500;

/** Only for text whose label was removed. Other lines may begin with a name. */
const capitalized = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

function Plan({ plan }: { plan: Schema["Plan"] }) {
  const risks = plan.dataAtRisk.map((text) => text.replace(/^Data at risk: (.*)/s, (_, rest) => capitalized(rest)));
  return (
    <>
      {plan.blockers.length > 0 && (
        <Alert isInline variant="danger" component="h2" title="This would not complete now">
          <Sentences of={plan.blockers} />
        </Alert>
      )}
      {plan.cautions.length > 0 && (
        <Alert isInline variant="warning" component="h2" title="Before you continue">
          <Sentences of={plan.cautions} />
        </Alert>
      )}
      <Facts
        of={{
          "Expected downtime": plan.downtime && <Sentences of={[capitalized(plan.downtime)]} />,
          "Data at risk": risks.length ? <Sentences of={risks} /> : null,
        }}
      />
      {plan.steps.length > 0 && (
        <div>
          <Title headingLevel="h2" size="md">
            Steps
          </Title>
          <List component="ol">
            {[...new Set(plan.steps)].map((step) => (
              <ListItem key={step}>{step}</ListItem>
            ))}
          </List>
        </div>
      )}
      {plan.workloads.length > 0 && (
        <Listing
          of="workloads"
          perPage={10}
          rows={plan.workloads}
          id={byName}
          columns={{ Workload: byName, Steps: (row) => row.steps.join(" ") }}
        />
      )}
    </>
  );
}

// Shows the preview of an operation before it can be started.

import { Alert, List, ListItem, Spinner, Title } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useEffect, useState } from "react";
import { Problem, type Schema } from "../api/client";
import { useSettled } from "../api/settled";
import { byName, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Facts } from "../parts/Screen";
import { Dialog, type DialogProps } from "./Dialog";

/** Milliseconds after which a preview is late, and you may start without it. */
const LATE = 2000;

/** The hub has answered, and would answer the same to the request itself. */
const isRefusal = (error: Error | null): error is Problem =>
  error instanceof Problem && error.code >= 400 && error.code < 500;

/** Keeps a preview current, once typing pauses. `terms` is all that it depends on. */
export function usePreview<T extends Schema["Plan"]>(terms: unknown[], ask: (signal: AbortSignal) => Promise<T>) {
  const key = JSON.stringify(terms);
  const { data, error, isPending } = useQuery({
    queryKey: ["plan", ...terms],
    queryFn: () => ask(AbortSignal.timeout(20_000)),
    enabled: useSettled(key) === key,
    gcTime: 0,
    refetchInterval: (query) => (isRefusal(query.state.error) ? false : 5000),
  });
  const [late, setLate] = useState<string>();
  useEffect(() => {
    const timer = setTimeout(() => setLate(key), LATE);
    return () => clearTimeout(timer);
  }, [key]);
  return { plan: error ? undefined : data, error, isPending, isLate: isPending && late === key, key };
}

interface Props extends Pick<DialogProps, "title" | "verb" | "children"> {
  /** What is typed if it can lose data. */
  name: string;
  submit: (plan: Schema["Plan"] | undefined) => Promise<string>;
  /** Under the preview. */
  after?: ReactNode;
}

interface PlanDialogProps extends Props {
  /** All that the preview depends on. */
  terms: unknown[];
  plan: (signal: AbortSignal) => Promise<Schema["Plan"]>;
}

export function PlanDialog({ terms, plan, ...rest }: PlanDialogProps) {
  return <PreviewDialog {...rest} preview={usePreview(terms, plan)} />;
}

/** These blockers are forecasts. The hub would refuse a request that has any other. */
const OVERRULABLE: Schema["BlockerKind"][] = ["wouldFail", "unavailable"];

interface PreviewDialogProps extends Props, Pick<DialogProps, "remedies"> {
  preview: ReturnType<typeof usePreview<Schema["Plan"]>>;
}

export function PreviewDialog({ name, preview, submit, children, after, ...rest }: PreviewDialogProps) {
  const { plan, error, isPending, isLate } = preview;
  const blockers = isRefusal(error) ? [error] : (plan?.problems ?? []);
  // A consent, and a typed name, hold for what was on the screen when they were given.
  const key = JSON.stringify([preview.key, plan?.title, blockers.length, plan?.workloads.length]);
  const [consented, setConsented] = useState<string>();
  // In a disaster, a preview that is late or missing must not keep a failover out.
  const needsConsent = plan
    ? blockers.length > 0 && plan.problems.every(({ kind }) => OVERRULABLE.includes(kind))
    : isLate || (!!error && !isRefusal(error));
  const consent = {
    label: plan ? "Start anyway" : isPending ? "Start before the preview is ready" : "Start without a preview",
    value: consented === key,
    onChange: (given: boolean) => setConsented(given ? key : undefined),
  };
  return (
    <Dialog
      {...rest}
      isWide
      terms={key}
      submit={() => submit(plan)}
      isReady={!!plan || needsConsent}
      confirm={(needsConsent ? consent.value : plan?.destructive && blockers.length === 0) ? name : undefined}
      blockers={blockers}
      risk={plan && plan.dataAtRisk.length > 0 && <Sentences of={plan.dataAtRisk.map(capitalized)} />}
      consent={needsConsent ? consent : undefined}
    >
      {children}
      <div className="plan" aria-live="polite" aria-busy={isPending}>
        {isPending && (
          <p>
            <Spinner size="md" aria-label="Checking" /> Checking. This takes a few seconds if a site is unreachable.
          </p>
        )}
        {!isRefusal(error) && <Failure error={error} />}
        {plan && <Plan plan={plan} />}
      </div>
      {after}
    </Dialog>
  );
}

/** The CLI prints these after a label. A line may also begin with a name, as in `db: `, and that stays as it is. */
const capitalized = (text: string) => text.replace(/^[a-z](?=[a-z]*[ .,])/, (letter) => letter.toUpperCase());

function Plan({ plan }: { plan: Schema["Plan"] }) {
  const cautions = [...plan.cautions, ...plan.dependents];
  return (
    <>
      {cautions.length > 0 && (
        <Alert isInline variant="warning" component="h2" title="Before you continue">
          <Sentences of={cautions} />
        </Alert>
      )}
      {(plan.downtime || plan.next) && (
        <Facts
          of={{
            "Expected downtime": plan.downtime && <Sentences of={[capitalized(plan.downtime)]} />,
            Afterwards: plan.next && <Sentences of={[plan.next.purpose]} />,
          }}
        />
      )}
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

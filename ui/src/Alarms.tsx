// The alerts above every page: lost sites, operators that are down, and data that the console cannot read.

import { Alert, type AlertProps, Button, Form } from "@patternfly/react-core";
import { type ReactNode, useState } from "react";
import { useGaps, useLive } from "./api/board";
import { answer, api, type Schema } from "./api/client";
import { useSessionChange } from "./api/session";
import { Field } from "./parts/Field";
import { Failure, Message } from "./parts/Message";
import { Age } from "./parts/Time";
import { moment } from "./units";

const GAPS: Record<Schema["Cause"], [AlertProps["variant"], string]> = {
  unreachable: ["danger", "The hub is unreachable"],
  forbidden: ["warning", "Missing permissions"],
  partial: ["info", "Partial view"],
  unreadable: ["warning", "Some objects cannot be read"],
};

export function Alarms({ namespaces }: { namespaces: string[] }) {
  const { board, lostAt } = useLive();
  const sites = board?.pairs.flatMap((pair) => pair.sites).filter((site) => site.verdict.health === "critical");
  const lost = new Map(sites?.map((site) => [site.name, site.verdict]));
  const gaps = useGaps();
  const asking = gaps.find((gap) => gap.cause === "forbidden" || gap.cause === "partial");
  return (
    <div className={lostAt ? "alarms old" : "alarms"} role="alert">
      {lostAt && (
        <Alarm variant="danger" title="This page is not live">
          The console has been unreachable since {moment(lostAt)}, so this page is stale. It keeps retrying. Protection
          is not affected.
        </Alarm>
      )}
      {gaps.map((gap) => (
        <Alarm key={gap.id} variant={GAPS[gap.cause][0]} title={GAPS[gap.cause][1]}>
          <Message text={gap.message} />
          {gap === asking && <Namespaces known={namespaces} />}
        </Alarm>
      ))}
      {[...lost].map(([name, verdict]) => (
        <Alarm
          key={name}
          variant="danger"
          title={
            <>
              Cluster {name} is unreachable{" "}
              {verdict.since && (
                <span aria-live="off">
                  for <Age of={verdict.since} />
                </span>
              )}
            </>
          }
        >
          <Message text={verdict.message} />
        </Alarm>
      ))}
      {board?.components
        .filter((component) => component.verdict.health === "critical")
        .map((component) => (
          <Alarm key={component.id} variant="danger" title={`${component.name} in ${component.namespace} is down`}>
            <Message text={component.verdict.message} />
          </Alarm>
        ))}
    </div>
  );
}

function Alarm(props: { variant: AlertProps["variant"]; title: ReactNode; children: ReactNode }) {
  return <Alert isInline component="p" {...props} />;
}

function Namespaces({ known }: { known: string[] }) {
  const [text, setText] = useState(known.join(", "));
  const change = useSessionChange(() =>
    answer(api.PUT("/session", { body: { namespaces: text.split(/[ ,]+/).filter(Boolean) } })),
  );
  return (
    <Form
      className="inline-form"
      onSubmit={(event) => {
        event.preventDefault();
        change.mutate();
      }}
    >
      <Field label="Namespaces" value={text} onChange={setText} placeholder="dr-metro" />
      <Button type="submit" variant="secondary">
        Show
      </Button>
      <Failure error={change.error} />
    </Form>
  );
}

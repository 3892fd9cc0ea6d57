// The alerts above every page: approvals that wait, lost sites, VMs that run twice, split brains, operators that are down, and unreadable data.

import { Alert, type AlertProps, Button, Form } from "@patternfly/react-core";
import { type ReactNode, useState } from "react";
import { Link } from "react-router";
import { useBoard, useGaps, useLive, useOffers } from "./api/board";
import { answer, api, type Schema } from "./api/client";
import { useSessionChange } from "./api/session";
import { ActionButton } from "./dialogs/ActionButton";
import { Approvals } from "./dialogs/Approvals";
import { SiteFailoverButton, workloadCount } from "./dialogs/SiteFailover";
import { Field } from "./parts/Field";
import { Failure, Message } from "./parts/Message";
import { Age } from "./parts/Time";
import { count, few, moment } from "./units";

const GAPS: Record<Schema["Cause"], [AlertProps["variant"], string]> = {
  unreachable: ["danger", "The hub is unreachable"],
  forbidden: ["warning", "Missing permissions"],
  partial: ["info", "Partial view"],
  unreadable: ["warning", "Some objects cannot be read"],
};

export function Alarms({ namespaces }: { namespaces: string[] }) {
  const { board, lostAt } = useLive();
  const gaps = useGaps();
  const asking = gaps.find((gap) => gap.cause === "forbidden" || gap.cause === "partial");
  return (
    <div className={lostAt ? "alarms old" : "alarms"} role="alert">
      {lostAt && (
        <Alarm variant="danger" title="This page is not live">
          The console has been unreachable since {moment(lostAt)}, so this page is stale. It keeps retrying. If the hub
          is down too, Testudo's syncs have stopped.
        </Alarm>
      )}
      {board?.runs
        .filter((run) => run.waitingSteps.length > 0)
        .map((run) => (
          <Approvals key={run.id} row={run} />
        ))}
      {gaps.map((gap) => (
        <Alarm key={gap.id} variant={GAPS[gap.cause][0]} title={GAPS[gap.cause][1]}>
          <Message text={gap.message} />
          {gap === asking && <Namespaces known={namespaces} />}
        </Alarm>
      ))}
      {board?.outages.map((outage) => (
        <Outage key={outage.id} outage={outage} />
      ))}
      <RunningTwice />
      <SplitBrains />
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

function Outage({ outage }: { outage: Schema["Outage"] }) {
  const { id, verdict, recoveries, failovers } = outage;
  const hasObstacles = useBoard().obstacles.some((site) => site.id === id);
  const [all, running] = [workloadCount(recoveries), workloadCount(recoveries.filter((one) => one.running))];
  const title = (
    <>
      Cluster {id} is unreachable{" "}
      {verdict.since && (
        <span aria-live="off">
          for <Age of={verdict.since} />
        </span>
      )}
    </>
  );
  return (
    <Alarm variant={all ? "danger" : "warning"} title={title}>
      <div className="with-action">
        <div>
          <strong>
            {all ? `It affects ${count(all, "workload")}.` : "No protected workload is active on it."}
            {running > 0 && ` Failing over: ${running}.`}
          </strong>{" "}
          {hasObstacles && (
            <>
              Some VMs or applications cannot start. <Link to={`/outages/${id}`}>See what to fix</Link>.{" "}
            </>
          )}
          {failovers.length > 0 && (
            <>
              <Link to={`/outages/${id}`}>Follow the failovers</Link>.{" "}
            </>
          )}
          <Link to="/health">See the cause</Link>.
        </div>
        <SiteFailoverButton outage={outage} />
      </div>
    </Alarm>
  );
}

function RunningTwice() {
  const vms = useBoard().vms.filter((vm) => vm.runsOnBothClusters);
  const [first] = vms;
  if (!first) return null;
  return (
    <Alarm variant="danger" title={`Running on both clusters: ${few(vms.map(({ vm }) => vm))}`}>
      <Message text={first.verdict.message} />
    </Alarm>
  );
}

/** The button is for the first group. The overview has one for each. */
function SplitBrains() {
  const board = useBoard();
  const vms = board.vms.filter((vm) => vm.splitBrain);
  const open = vms.find((vm) => !vm.splitBrain?.kept);
  const subject = board.groups.find(({ pair, name }) => pair === open?.pair && name === open.group) ?? open;
  const offer = useOffers(subject?.id ?? "").find(({ action }) => action.verb === "resolve");
  if (vms.length === 0) return null;
  return (
    <Alarm variant="danger" title={`Split brain: ${few(vms.map(({ vm }) => vm))}`}>
      <div className="with-action">
        {subject
          ? "Both clusters wrote while they were disconnected. Replication is stopped until you choose which data to keep."
          : "The data to keep is chosen. The other side discards its writes once the VMs have stopped there."}
        {subject && offer && <ActionButton offer={{ ...offer, label: `Resolve ${subject.name}` }} />}
      </div>
    </Alarm>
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

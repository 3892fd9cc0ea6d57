// The report of a period. It is the one that `kubectl dr report` prints; the downloads have all of it.

import { Alert, Button, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Select } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Facts, Screen, Section } from "../parts/Screen";
import { State } from "../parts/Verdict";
import { ENGINES } from "../subjects";
import { Named } from "../tables/Subjects";
import { count, duration, moment } from "../units";
import { atLeast, TILES, useUnprotected } from "./Overview";

const PERIODS = [7, 30, 90, 365].map((days): [string, string] => [`${days}d`, `The last ${days} days`]);
const FORMATS = ["html", "csv", "json"];

export function Reports() {
  const [since, setSince] = useState("90d");
  const { data, error, isPending } = useQuery({
    queryKey: ["report", since],
    // The route's type covers its other formats too.
    queryFn: async () =>
      (await answer(api.GET("/report", { params: { query: { since, format: "json" } } }))) as Schema["PeriodReport"],
    gcTime: 0,
  });
  // The response names the file.
  const downloads = FORMATS.map((format) => (
    <Button
      key={format}
      variant={format === "html" ? "primary" : "secondary"}
      component="a"
      href={`/api/v1/report?since=${since}&format=${format}`}
      download=""
    >
      Download {format.toUpperCase()}
    </Button>
  ));
  return (
    <Screen title="Reports" about="Every workload, with its targets, tests and operations." actions={downloads}>
      <div className="inline-form">
        <Select label="Period" value={since} options={PERIODS} onChange={setSince} />
      </div>
      <Failure error={error} />
      {isPending && <Spinner aria-label="Reading the records" />}
      {data && <Report of={data} />}
    </Screen>
  );
}

function Report({ of: report }: { of: Schema["PeriodReport"] }) {
  const { summary } = report;
  const share = (part: number) => `${part} of ${summary.workloads}`;
  const judged = report.workloads.filter((row) => row.measured.violations !== null);
  const unprotected = useUnprotected();
  const isPartial = report.unreadClusters.length > 0;
  // As on the overview, the VMs that nothing protects count too.
  const tiles = Object.entries(TILES).map(([category, [label, tone]]) => {
    const isOpen = category === "notProtected";
    const total = summary[category as Schema["Category"]] + (isOpen ? unprotected.vms.length : 0);
    return (
      <div key={category} className={total ? `tile ${tone}` : "tile"}>
        <strong>{atLeast(total, isOpen && unprotected.unknown.length > 0)}</strong> {label}
      </div>
    );
  });
  return (
    <>
      {report.unknown.length > 0 && (
        <Alert isInline variant="warning" component="h2" title="This report may be incomplete">
          <Sentences of={report.unknown} />
        </Alert>
      )}
      <Section title="Summary">
        <p className="subtle">
          From {moment(report.since)} to {moment(report.generatedAt)}.
        </p>
        <div className="tiles">{tiles}</div>
        <Facts
          of={{
            "Unprotected VMs": atLeast(summary.unprotectedVms, isPartial),
            "Unprotected namespaces": atLeast(summary.unprotectedNamespaces, isPartial),
            "Tested in the period": share(summary.tested),
            "Over the RPO target": `${summary.overRpoTarget} of ${judged.length}`,
            "Without points": share(summary.withoutPoints),
            "Failed operations": `${summary.unsuccessfulOperations} of ${summary.operations}`,
          }}
        />
      </Section>
      <Section title="Workloads">
        <Workloads of={report.workloads} />
        {summary.overRpoTarget > 0 && (
          <p className="subtle">
            Every time above the target is a violation, also the planned seconds for which a test or a recovery point
            holds replication. The alert fires only for one that lasts 30 s.
          </p>
        )}
      </Section>
      {report.unprotectedVms.length > 0 && (
        <Section title="Unprotected VMs">
          <Listing
            of="unprotected VMs"
            perPage={10}
            rows={report.unprotectedVms}
            id={(vm) => `${vm.cluster}/${vm.vm}`}
            columns={{ VM: (vm) => vm.vm, Cluster: (vm) => vm.cluster, State: (vm) => vm.state }}
          />
        </Section>
      )}
      {report.unprotectedNamespaces.length > 0 && (
        <Section title="Unprotected namespaces">
          <Listing
            of="unprotected namespaces"
            perPage={10}
            rows={report.unprotectedNamespaces}
            id={(row) => `${row.cluster}/${row.namespace}`}
            columns={{ Namespace: (row) => row.namespace, Cluster: (row) => row.cluster }}
          />
        </Section>
      )}
      <Section title="How far back the records reach">
        <Listing
          of="records"
          rows={report.coverage}
          id={(row) => row.records}
          columns={{
            Records: (row) => row.records,
            Oldest: (row) => <span className="unbroken">{row.oldest ? moment(row.oldest) : "None"}</span>,
            Limit: (row) => row.limit,
          }}
        />
      </Section>
    </>
  );
}

const measured = (seconds: number | null) => (seconds === null ? "Not measured" : duration(seconds));

function testResult(test: Schema["ReportTest"]) {
  if (test.pointOnly) return "Only a point was tested";
  if (!test.passed) return "Failed";
  if (test.poweredOn) return "Powered on";
  if (test.volumesOnly) return "Passed, volumes only";
  return test.changes.length > 0 ? "Passed, changed since" : "Passed";
}

function Workloads({ of }: { of: Schema["ReportWorkload"][] }) {
  return (
    <Listing
      of="workloads"
      hint="Nothing is protected yet."
      rows={of}
      id={byId}
      text={(row) => [row.verdict.state, ENGINES[row.engine]]}
      columns={{
        Name: (row) => (
          <>
            <Named id={row.id} />
            <div className="subtle">
              {ENGINES[row.engine]} · {row.contents}
            </div>
          </>
        ),
        State: (row) => <State verdict={row.verdict} />,
        "RPO target": ({ targets, measured: { earlierRpoTargetSeconds: earlier } }) => (
          <>
            {targets.rpoSeconds === null ? "None" : duration(targets.rpoSeconds)}
            {earlier.length > 0 && (
              <div className="subtle">Earlier: {earlier.map((it) => duration(it)).join(", ")}</div>
            )}
          </>
        ),
        "Worst RPO": ({ measured: { worstRpoSeconds, unknownRpoSeconds, violations } }) => (
          <>
            {measured(worstRpoSeconds)}
            {!!unknownRpoSeconds && <div className="subtle">Unknown for {duration(unknownRpoSeconds)}</div>}
            {!!violations && <div className="subtle">{count(violations, "violation")}</div>}
          </>
        ),
        "Last RTO": (row) => measured(row.measured.rtoSeconds),
        Points: ({ points }) => (points.points.length ? count(points.points.length, "point") : "None"),
        "Last test": ({ lastTest: test }) =>
          test ? (
            <>
              {testResult(test)}
              <div className="subtle unbroken">{moment(test.time)}</div>
            </>
          ) : (
            "Never"
          ),
      }}
    />
  );
}

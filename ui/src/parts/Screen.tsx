// The frame of a page, and its sections.

import {
  DescriptionList,
  DescriptionListDescription,
  DescriptionListGroup,
  DescriptionListTerm,
  PageSection,
  Title,
} from "@patternfly/react-core";
import { type ReactNode, useEffect, useRef } from "react";
import { Link, useLocation, useParams } from "react-router";
import { useGaps } from "../api/board";
import type { Schema } from "../api/client";
import { Listing } from "./Listing";
import { Message } from "./Message";
import { Ago } from "./Time";

export function Screen({
  title,
  about,
  actions,
  children,
}: {
  title: string;
  about?: ReactNode;
  actions?: ReactNode;
  children?: ReactNode;
}) {
  const heading = useRef<HTMLHeadingElement>(null);
  const { key } = useLocation();
  // A screen reader hears of a new page as it would of a new document. The first has the key "default".
  useEffect(() => {
    if (key !== "default") heading.current?.focus();
  }, [key]);
  return (
    <PageSection hasBodyWrapper={false} className="screen">
      <title>{`${title} · Farshore`}</title>
      <div className="screen-head">
        <div>
          <h1 ref={heading} tabIndex={-1} className="pf-v6-c-title pf-m-h1">
            {title}
          </h1>
          {about && <p className="subtle">{about}</p>}
        </div>
        <div className="actions">{actions}</div>
      </div>
      {children}
    </PageSection>
  );
}

export function Section({ title, children }: { title: string; children: ReactNode }) {
  return (
    <section className="section">
      <Title headingLevel="h2">{title}</Title>
      {children}
    </section>
  );
}

/** Those without a value are left out. */
export function Facts({ of }: { of: Record<string, ReactNode> }) {
  return (
    <DescriptionList isCompact className="facts">
      {Object.entries(of)
        .filter(([, value]) => value !== null && value !== undefined)
        .map(([name, value]) => (
          <DescriptionListGroup
            key={name}
            className={typeof value === "string" && value.length > 30 ? "long" : undefined}
          >
            <DescriptionListTerm>{name}</DescriptionListTerm>
            <DescriptionListDescription>{value}</DescriptionListDescription>
          </DescriptionListGroup>
        ))}
    </DescriptionList>
  );
}

export function Conditions({
  of,
  title = "Conditions",
}: {
  of: Schema["io.k8s.apimachinery.pkg.apis.meta.v1.Condition"][];
  title?: string;
}) {
  return (
    of.length > 0 && (
      <Section title={title}>
        <Listing
          of="conditions"
          rows={of}
          id={(condition) => condition.type}
          columns={{
            Condition: (condition) => condition.type,
            Status: (condition) => condition.status,
            Changed: (condition) => <Ago time={condition.lastTransitionTime} />,
            Message: (condition) => <Message text={condition.message} />,
          }}
        />
      </Section>
    )
  );
}

/** The row that the address names. */
export function useNamed<T extends { namespace: string; name: string }>(rows: T[]) {
  const { namespace, name } = useParams();
  return rows.find((row) => row.namespace === namespace && row.name === name);
}

export function Missing({ what }: { what: string }) {
  const blind = useGaps().length > 0;
  return (
    <Screen title={blind ? `This ${what} cannot be shown` : `No such ${what}`}>
      <Link to="/">Go to the overview</Link>
    </Screen>
  );
}

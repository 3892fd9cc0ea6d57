import { Button } from "@patternfly/react-core";

/** `of` is the path in the API. */
export function ReportLinks({ of, name }: { of: string; name: string }) {
  const report = `/api/v1/${of}/report`;
  return (
    <>
      <Button variant="secondary" component="a" href={`${report}.html`} target="_blank">
        Report
      </Button>
      <Button variant="link" component="a" href={report} download={`${name}.json`}>
        Report as JSON
      </Button>
    </>
  );
}

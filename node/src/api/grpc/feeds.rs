//! `twinfeed.admin.v1.FeedService` and `twinfeed.admin.v1.RecipeService`.

use tonic::{Request, Response};
use twinfeed_proto::admin::{
    ProbeAssumption, ProbeFeedRequest, ProbeFeedResponse, ProbeFinding, ProbeRecipeRequest, ProbeRecipeResponse,
    feed_service_server::FeedService, probe_assumption::State, probe_feed_response,
    recipe_service_server::RecipeService,
};

use super::{Answer, split_request};
use crate::{
    admin::Admin,
    probe::{Assumption, Outcome, Verdict},
};

#[tonic::async_trait]
impl FeedService for Admin {
    async fn probe_feed(&self, request: Request<ProbeFeedRequest>) -> Answer<ProbeFeedResponse> {
        let (caller, ProbeFeedRequest { name, config, seconds }) = split_request(request)?;
        let report = self.probe(&caller, &name, &config.into_iter().collect(), seconds, false).await?;
        let verdict = match report.verdict {
            Verdict::Redundant => probe_feed_response::Verdict::Redundant,
            Verdict::NeedsLogin => probe_feed_response::Verdict::NeedsLogin,
            Verdict::NoData => probe_feed_response::Verdict::NoData,
            Verdict::Differs => probe_feed_response::Verdict::Differs,
            Verdict::Unreachable => probe_feed_response::Verdict::Unreachable,
        };
        let finding = |(subject, text): (&str, String)| ProbeFinding { subject: subject.to_owned(), text };
        let findings = report.findings.into_iter().map(finding).collect();
        let keys = report.keys.into_iter().collect();
        Ok(Response::new(ProbeFeedResponse { verdict: verdict.into(), summary: report.summary, findings, keys }))
    }
}

#[tonic::async_trait]
impl RecipeService for Admin {
    async fn probe_recipe(&self, request: Request<ProbeRecipeRequest>) -> Answer<ProbeRecipeResponse> {
        let (caller, ProbeRecipeRequest { name, config, seconds }) = split_request(request)?;
        let report = self.probe(&caller, &name, &config.into_iter().collect(), seconds, true).await?;
        Ok(Response::new(ProbeRecipeResponse { assumptions: report.assumptions.into_iter().map(assumption).collect() }))
    }
}

fn assumption(Assumption { subject, outcome, text }: Assumption) -> ProbeAssumption {
    let (state, key) = match outcome {
        Outcome::Holds => (State::Holds, ""),
        Outcome::Broken { key } => (State::Broken, key),
        Outcome::Unknown => (State::Unspecified, ""),
    };
    ProbeAssumption { subject: subject.to_owned(), state: state.into(), text, key: key.to_owned() }
}

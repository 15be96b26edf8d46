//! `wsctl whoami`: shows the caller's identity and permissions.

use twinfeed_proto::admin::{WhoAmIRequest, access_service_client::AccessServiceClient};

use super::token::{role_word, scope_label};
use crate::{error::Error, invocation::Invocation, json, output::Item, text::rfc3339};

pub(crate) async fn run(invocation: &mut Invocation) -> Result<(), Error> {
    let call = invocation.read();
    let me = invocation
        .connection
        .call(call, WhoAmIRequest {}, async |channel, request| {
            AccessServiceClient::new(channel).who_am_i(request).await
        })
        .await?;
    let known = match me.known_by.as_str() {
        "nothing" => "authentication is off".to_owned(),
        known_by => format!("authenticated by {known_by}"),
    };
    let until = me.expire_time.as_ref().map(|moment| format!(" until {}", rfc3339(moment))).unwrap_or_default();
    let text = format!("{}: {} for {}; {known}{until}\n", me.name, role_word(me.role()), scope_label(&me.connectors));
    let item = Item { name: format!("identity/{}", me.name), json: json::identity(&me), cells: Vec::new() };
    Ok(invocation.output.one(&item, &text)?)
}

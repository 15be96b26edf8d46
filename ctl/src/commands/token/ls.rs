//! `wsctl token ls`.

use twinfeed_proto::admin::{ListTokensRequest, Token, access_service_client::AccessServiceClient};

use super::{role_word, scope_label};
use crate::{
    error::Error,
    invocation::Invocation,
    json,
    output::{
        Column::{self, Left},
        Item,
    },
    text::{or_dash, rfc3339},
};

const COLUMNS: &[Column] = &[
    Left("NAME"),
    Left("ROLE"),
    Left("CONNECTORS"),
    Left("STATE"),
    Left("EXPIRES"),
    Left("CREATED BY"),
    Left("CREATED"),
];

pub(super) async fn run(invocation: &mut Invocation) -> Result<(), Error> {
    let call = invocation.read();
    let response = invocation
        .connection
        .call(call, ListTokensRequest {}, async |channel, request| {
            AccessServiceClient::new(channel).list_tokens(request).await
        })
        .await?;
    Ok(invocation.output.list(COLUMNS, &response.tokens.iter().map(item).collect::<Vec<_>>())?)
}

fn item(token: &Token) -> Item {
    let state = match (token.valid, &token.revoke_time) {
        (true, _) => "valid",
        (false, Some(_)) => "REVOKED",
        (false, None) => "EXPIRED",
    };
    let moment = |moment: Option<&prost_types::Timestamp>| moment.map_or_else(|| "-".to_owned(), rfc3339);
    let cells = vec![
        token.name.clone(),
        role_word(token.role()).to_owned(),
        scope_label(&token.connectors).to_owned(),
        state.to_owned(),
        token.expire_time.as_ref().map_or_else(|| "never".to_owned(), rfc3339),
        or_dash(&token.created_by),
        moment(token.create_time.as_ref()),
    ];
    Item { name: format!("token/{}", token.name), json: json::token(token), cells }
}

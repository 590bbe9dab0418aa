# If parallel requests change the same field of a session, the newer value wins in one piece.
"*": latest

# These fields are collections, in which the changes of all requests count. Adapt them to your application.
cart.*: latest # an object with one field for each product
flash.*: set # an object with an array of messages for each kind, as connect-flash writes it

# Each save moves cookie.expires, which must not undo a parallel change of maxAge.
cookie.*: latest

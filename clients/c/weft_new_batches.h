/* --- further functions: batches --- */
